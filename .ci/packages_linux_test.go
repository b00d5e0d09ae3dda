package ci

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"stampede/internal/testkit/testenv"
)

// released returns a directory with those files of make release that are for this machine's architecture. The variable DIST
// names the directory that make release has filled.
func released(t *testing.T) string {
	testenv.NeedRoot(t)
	dist := cmp.Or(os.Getenv("DIST"), "dist")
	if !filepath.IsAbs(dist) {
		dist = filepath.Join(root, dist)
	}
	dist, err := filepath.Abs(dist)
	testenv.Must(t, err)
	if _, err := os.Stat(filepath.Join(dist, "SHA256SUMS")); err != nil {
		testenv.Skip(t, "needs the packages of make release in "+dist)
	}
	untilSignal() // before there is anything to remove
	dir := t.TempDir()
	onHost(t, `cp -r "$1"/{*"$(dpkg --print-architecture)"*,*_all.deb,*."$(uname -m)".rpm} "$2"`, dist, dir)
	return dir
}

// TestPackageFiles checks the packages, the archive and the image without installing them.
func TestPackageFiles(t *testing.T) {
	t.Parallel()
	dist := released(t)
	for name, check := range map[string]func(t *testing.T, dist string){
		"lintian": lintian, "rpmlint": rpmlint, "versions": versionsAscend, "metadata": metadata, "contents": contents, "make install": makeInstall,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check(t, dist)
		})
	}
}

// The exceptions from Debian's rules, with their reasons, are in internal/release/lintian.
func lintian(t *testing.T, dist string) {
	t.Log(onHost(t, `lintian --allow-root --fail-on error "$1"/*.deb`, dist).stdout)
}

func rpmlint(t *testing.T, dist string) {
	onHost(t, `rpmlint --config internal/release/rpmlint.toml "$1"/*.rpm`, dist)
}

// The package is newer than the releases, and each commit of a repository gets a later version than the commit before it.
func versionsAscend(t *testing.T, dist string) {
	wantAscending(t, "0~20261231235959.1d393d0", "0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0", "0.12.0", "0.13.0", "0.14.0", "0.15.0", "0.16.0", "0.17.0", "0.18.0", "0.19.0", "0.20.0", onHost(t, `dpkg-deb --field "$1"/stampede_*.deb Version`, dist).stdout)

	clone, versions := t.TempDir(), []string{"0.9.0"}
	onHost(t, `git init -q "$1"`, clone)
	for i, commit := range []struct{ heading, tag string }{
		{"0.9.0", ""}, {"0.9.0", ""}, {"0.9.0", "v0.10.0-rc1"}, {"0.9.0", ""}, {"0.10.0", "v0.10.0"}, {"0.10.0", ""}, {"0.10.1", ""},
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(clone, "CHANGELOG.md"), []byte("## Next\n## "+commit.heading+"\n## 0.1.0\n"), 0o644))
		onHost(t, `cd "$1"; git add CHANGELOG.md
			GIT_COMMITTER_DATE=$2 git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m test`,
			clone, fmt.Sprintf("@%d +0000", 1_800_000_001+i))
		if commit.tag != "" {
			onHost(t, `git -C "$1" tag "$2"`, clone, commit.tag)
		}
		versions = append(versions, onHost(t, `env -C "$1" "$PWD/internal/release/version"`, clone).stdout)
	}
	wantAscending(t, versions...)
}

// wantAscending checks that dpkg and rpm sort versions in the order of the arguments.
func wantAscending(t *testing.T, versions ...string) {
	t.Helper()
	for i, later := range versions[1:] {
		onHost(t, `dpkg --compare-versions "$1" lt "$2"`, versions[i], later)
		onHost(t, `rpm --eval "%{lua:print(rpm.vercmp('$1', '$2'))}"`, versions[i], later).wantOutput(t, "-1")
	}
}

func metadata(t *testing.T, dist string) {
	for tag, script := range map[string]string{"POSTIN": "postinst", "PREUN": "prerm", "POSTUN": "postrm"} { // rpm has expanded no macro
		onHost(t, `rpm --query --package --queryformat "%{$2}\n" "$1"/stampede-[0-9]*.rpm | diff - "internal/release/$3"`, dist, tag, script)
	}
	shlibs := onHost(t, `dpkg-deb --info "$1"/libevs4_*.deb shlibs`, dist)
	shlibs.want(t, strings.Contains("\n"+shlibs.stdout, "\nlibevs 4 libevs4 "), "a line for libevs 4")

	// Files written for version 0.2.0 set no user, and their volumes belong to root.
	onHost(t, `skopeo inspect --tmpdir "$TMPDIR" --config --format '{{.Config.User}}' "docker-archive:$(echo "$1"/*.image.tar)"`, dist).wantOutput(t, "")

	bills, err := filepath.Glob(filepath.Join(dist, "*.cdx.json")) // only if KINDS asks for them
	testenv.Must(t, err)
	for _, bill := range bills {
		wantInFile(t, bill, `"pkg:golang/std@`)
	}
}

func wantInFile(t *testing.T, file string, texts ...string) {
	t.Helper()
	content, err := os.ReadFile(file)
	testenv.Must(t, err)
	for _, text := range texts {
		if !strings.Contains(string(content), text) {
			t.Errorf("%s lacks %q", file, text)
		}
	}
}

// contents unpacks each kind of package into a directory with the name of the kind, and checks the files.
func contents(t *testing.T, dist string) {
	unpacked := t.TempDir()
	onHost(t, `cd "$2"; mkdir -p deb rpm archive/usr/local image
		dpkg-deb --extract "$1"/stampede_*.deb deb
		rpm2archive - <"$1"/stampede-[0-9]*.rpm | tar -xz -C rpm
		tar -xf "$1"/stampede-*.tar.gz --strip-components 1 -C archive/usr/local`, dist, unpacked)
	manifest := onHost(t, `tar -xOf "$1"/*.image.tar manifest.json`, dist).stdout
	for _, layer := range regexp.MustCompile(`[0-9a-f]+\.tar`).FindAllString(manifest, -1) {
		onHost(t, `tar -xOf "$1"/*.image.tar "$2" | tar -xp -C "$3/image"`, dist, layer, unpacked)
	}
	t.Run("licenses", func(t *testing.T) { licenses(t, dist, unpacked) })
	t.Run("manual pages", func(t *testing.T) { manualPages(t, unpacked) })
	t.Run("unknown user", func(t *testing.T) { unknownUser(t, filepath.Join(unpacked, "image")) })
}

// Every module that the program names has its license in every kind of package.
func licenses(t *testing.T, dist, unpacked string) {
	info := onHost(t, `go version -m "$1"/linux-*/stampede`, dist)
	modules := regexp.MustCompile(`(?m)^\tdep\t(\S+)\t(\S+)`).FindAllStringSubmatch(info.stdout, -1)
	info.want(t, len(modules) > 0, "a list of modules")
	headings := []string{"======== Go go", "======== uPlot"}
	for _, m := range modules {
		headings = append(headings, "======== "+m[1]+" "+m[2])
	}
	for _, file := range []string{
		"deb/usr/share/doc/stampede/copyright",
		"rpm/usr/share/licenses/stampede/THIRD-PARTY-LICENSES",
		"archive/usr/local/share/doc/stampede/THIRD-PARTY-LICENSES",
		"image/usr/share/doc/stampede/THIRD-PARTY-LICENSES",
	} {
		wantInFile(t, filepath.Join(unpacked, file), headings...)
	}
}

// The documents that manual pages name are installed.
func manualPages(t *testing.T, unpacked string) {
	document := regexp.MustCompile(`[[:alnum:]/]*\b(docs|examples)/[[:alnum:]/._-]*[[:alnum:]]`)
	for _, kind := range []string{"deb", "rpm", "archive"} {
		pages := onHost(t, `find "$1/$2" -path '*/man1/*' -type f -exec zcat -f {} +`, unpacked, kind)
		paths := document.FindAllString(strings.ReplaceAll(pages.stdout, `\-`, "-"), -1)
		pages.want(t, len(paths) > 0, "the path of a document")
		for _, path := range paths {
			if _, err := os.Stat(filepath.Join(unpacked, kind, path)); err != nil || !filepath.IsAbs(path) {
				t.Errorf("a manual page in the %s names %s, want the absolute path of an installed file", kind, path)
			}
		}
	}
}

// A user that the image does not know can run a daemon, both at the usual socket and with --dev.
func unknownUser(t *testing.T, image string) {
	for flags, client := range map[string]string{"--id 1": "env STAMPEDE_SOCKET=/run/stampede/stampede.sock", "--dev": ""} {
		onHost(t, `env -i PATH="$PATH" unshare --net sh -euc '
			ip link set lo up
			stampede="chroot --userspec=12345:12345 $1 /usr/bin/stampede"
			$stampede daemon $2 &
			$3 $stampede wait --timeout 1m
			$3 $stampede leave' sh "$@"`, image, flags, client)
	}
}

// What make install has installed, make uninstall removes.
func makeInstall(t *testing.T, dist string) {
	program, target := onHost(t, `ls "$1"/linux-*/stampede`, dist).stdout, t.TempDir()
	onHost(t, `make -s install DESTDIR="$1" PROGRAM="$2" HELP="$2"; "$1/usr/local/bin/stampede" version`, target, program)
	onHost(t, `make -s uninstall DESTDIR="$1" PROGRAM="$2"`, target, program)
	onHost(t, `find "$1" ! -type d`, target).wantOutput(t, "")
}
