package libevs

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

// install installs the library in dir, as a packager would, and returns the prefix.
func (b *build) install(t testing.TB, dir string) (prefix string) {
	t.Helper()
	b.need(t)
	prefix = filepath.Join(dir, "opt")
	must(t, "make", "-s", "install", "PREFIX="+prefix, "B="+b.dir(), "CC="+b.cc, "SANITIZE="+b.sanitize, "LDCONFIG=true")
	return prefix
}

// installed compiles a program as a user would, with pkg-config and an installed library,
// and returns its path.
func (b *build) installed(t testing.TB, source string) string {
	t.Helper()
	testenv.NeedCommand(t, "pkg-config")
	lib := filepath.Join(b.install(t, t.TempDir()), "lib")
	path := filepath.Join(t.TempDir(), strings.TrimSuffix(filepath.Base(source), ".c"))
	arg := append(b.flags(), "-o", path, source, "-Wl,-rpath,"+lib)
	arg = slices.DeleteFunc(arg, func(a string) bool { return a == "-Iinclude" })
	must(t, b.cc, append(arg, pkgConfig(t, lib)...)...)
	return path
}

func pkgConfig(t testing.TB, lib string) []string {
	t.Helper()
	c := exec.Command("pkg-config", "--cflags", "--libs", "libevs")
	c.Env = append(os.Environ(), "PKG_CONFIG_PATH="+filepath.Join(lib, "pkgconfig"))
	return strings.Fields(testenv.Output(t, c))
}

func files(t *testing.T, dir string) (all []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			rel, _ := filepath.Rel(dir, path)
			all = append(all, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// Build needs only a compiler, and the object it makes is the whole library.
func TestBuildOfOneObject(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedLinux(t)
	testenv.NeedCommand(t, "gcc")
	dir := t.TempDir()
	if err := Build(t.Context(), "gcc", dir); err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(dir, "conform")
	must(t, "gcc", "-I"+filepath.Join(dir, "include"), "-o", program, "test/conform.c", filepath.Join(dir, Object), "-pthread")
	run(t, serve(t, daemon.Policy{}), program, "sizes")
	plain.need(t)
	if _, err := os.Stat(filepath.Join(plain.dir(), "libevs.so."+version())); err != nil {
		t.Errorf("version %s is not the Makefile's: %v", version(), err)
	}
	if err := Build(t.Context(), "false", t.TempDir()); err == nil || !strings.Contains(err.Error(), "libevs: false: ") {
		t.Errorf("with a compiler that fails: %v", err)
	}
}

func TestInstallAndUninstall(t *testing.T) {
	prefix := plain.install(t, t.TempDir())
	got := files(t, prefix)
	want := []string{
		"include/corosync/corotypes.h", "include/corosync/evs.h", "include/corosync/hdb.h",
		"include/stampede/corotypes.h", "include/stampede/evs_x.h", "include/stampede/hdb.h",
		"lib/libcoroipcc.a", "lib/libcoroipcc.so", "lib/libcoroipcc.so.4", "lib/libcoroipcc.so.4.0.0",
		"lib/libevs.a", "lib/libevs.so", "lib/libevs.so.4", "lib/libevs.so.4.0.0", "lib/pkgconfig/libevs.pc",
		"share/man/man3/evs_context_get.3", "share/man/man3/evs_context_set.3", "share/man/man3/evs_dispatch.3",
		"share/man/man3/evs_fd_get.3", "share/man/man3/evs_finalize.3", "share/man/man3/evs_initialize.3",
		"share/man/man3/evs_join.3", "share/man/man3/evs_leave.3", "share/man/man3/evs_mcast_groups.3",
		"share/man/man3/evs_mcast_joined.3", "share/man/man3/evs_membership_get.3", "share/man/man3/evs_x.3",
		"share/man/man8/evs_overview.8"}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("installed\n%s\ninstead of\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	// A new installation does not write over a library that a running program uses.
	library, used := filepath.Join(prefix, "lib/libevs.so.4.0.0"), filepath.Join(t.TempDir(), "used")
	must(t, "ln", library, used)
	plain.install(t, filepath.Dir(prefix))
	if same, err := sameFile(library, used); err != nil || same {
		t.Errorf("the library was written over: %v, %v", same, err)
	}
	// Installed files do not contain DESTDIR.
	dest := t.TempDir()
	must(t, "make", "-s", "install", "PREFIX=/usr", "DESTDIR="+dest, "B="+plain.dir())
	pc, err := os.ReadFile(filepath.Join(dest, "usr/lib/pkgconfig/libevs.pc"))
	if err != nil || strings.Contains(string(pc), dest) || !strings.Contains(string(pc), "prefix=/usr\n") {
		t.Errorf("%v\n%s", err, pc)
	}
	must(t, "make", "-s", "uninstall", "PREFIX=/usr", "DESTDIR="+dest, "B="+plain.dir())
	must(t, "make", "-s", "uninstall", "PREFIX="+prefix, "B="+plain.dir())
	if left := append(files(t, prefix), files(t, dest)...); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// Programs that were written for Corosync's EVS compile without its headers. Other tests use what is installed here.
func TestWithoutCorosync(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.NeedCommand(t, "gcc")
	arg := append([]string{"--mount", "sh", "-ec", `[ ! -d /usr/include/corosync ] || mount -t tmpfs tmpfs /usr/include/corosync; exec gcc "$@"`, "sh",
		"-fsyntax-only", "-Iinclude"}, old...)
	must(t, "unshare", append(arg, "test/old_hash.c", "test/old_flood.c", "test/old_groups.c")...)
}

func sameFile(a, b string) (bool, error) {
	x, err := os.Stat(a)
	if err != nil {
		return false, err
	}
	y, err := os.Stat(b)
	return os.SameFile(x, y), err
}

// Paths may have spaces: pkg-config quotes them for a shell.
func TestInstallWhereSpacesAre(t *testing.T) {
	testenv.NeedCommand(t, "pkg-config")
	prefix := plain.install(t, filepath.Join(t.TempDir(), "a place", "of mine"))
	lib, program := filepath.Join(prefix, "lib"), filepath.Join(t.TempDir(), "talk")
	t.Setenv("PKG_CONFIG_PATH", filepath.Join(lib, "pkgconfig"))
	must(t, "sh", "-c", `flags=$(pkg-config --cflags --libs libevs) && eval gcc -o "$1" examples/talk.c "$flags"`, "sh", program)
	t.Setenv("LD_LIBRARY_PATH", lib)
	c, text := command(t, serve(t, daemon.Policy{}), program, "talk")
	if err := c.Run(); err != nil {
		t.Errorf("%v\n%s", err, text)
	}
	must(t, "make", "-s", "uninstall", "PREFIX="+prefix, "B="+plain.dir())
	if left := files(t, prefix); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// The examples compile and run with what was installed and nothing else.
func TestExamples(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedCommand(t, "pkg-config")
	lib := filepath.Join(plain.install(t, t.TempDir()), "lib")
	t.Setenv("LD_LIBRARY_PATH", lib)
	flags := pkgConfig(t, lib)
	socket := serve(t, daemon.Policy{})
	for _, e := range []struct {
		source, compiler, arg, input, begin, end string
	}{
		{"hello.c", "gcc", "", "", "processor 1 says: hello, world\n", "processor 1 says: hello, world\n"},
		{"talk.c", "gcc", "talk", "one\ntwo\nthree\n", "* configuration 1/", "1: one\n1: two\n1: three\n"},
		{"talk.c", "clang", "talk", "one\ntwo\nthree\n", "* configuration 1/", "1: one\n1: two\n1: three\n"},
		{"counter.cc", "g++", "4", "", "1\n2\n3\n4\n", "1\n2\n3\n4\n"},
		{"counter.cc", "clang++", "4", "", "1\n2\n3\n4\n", "1\n2\n3\n4\n"},
	} {
		t.Run(e.source+" "+e.compiler, func(t *testing.T) {
			testenv.NeedCommand(t, e.compiler)
			path := filepath.Join(t.TempDir(), "example")
			must(t, e.compiler, append([]string{"-Wall", "-Wextra", "-Werror", "-o", path, "examples/" + e.source}, flags...)...)
			c, text := command(t, socket, path, strings.Fields(e.arg)...)
			c.Stdin = strings.NewReader(e.input)
			if err := c.Run(); err != nil || !strings.HasPrefix(text.String(), e.begin) || !strings.HasSuffix(text.String(), e.end) {
				t.Errorf("%v, it printed\n%s", err, text)
			}
		})
	}
	t.Run("evs.py", func(t *testing.T) {
		testenv.NeedCommand(t, "python3")
		if text := run(t, socket, "python3", "-B", "examples/evs.py", "hello", "world"); !strings.HasSuffix(text, "1 hello\n1 world\n") {
			t.Errorf("it printed %q", text)
		}
		run(t, socket, "env", "PYTHONPATH=examples", "python3", "-B", "test/test_evs.py")
	})
}

// The manual describes each function and its errors, and the formatter has no warnings.
func TestManual(t *testing.T) {
	plain.need(t)
	symbols := readelf(t, "--dyn-syms", filepath.Join(plain.dir(), "libevs.so.4"))
	for f := range strings.FieldsSeq(symbols) {
		name, _, _ := strings.Cut(f, "@")
		if !strings.HasPrefix(name, "evs_") {
			continue
		}
		page := "man/" + name + ".3"
		if strings.HasPrefix(name, "evs_x_") {
			page = "man/evs_x.3"
		}
		text, err := os.ReadFile(page)
		if other, ok := strings.CutPrefix(string(text), ".so man3/"); ok { // it is described there
			text, err = os.ReadFile("man/" + strings.TrimSpace(other))
		}
		if err != nil {
			t.Error(err)
		} else if !strings.Contains(string(text), " "+name+"(") && !strings.Contains(string(text), "*"+name+"(") || !strings.Contains(string(text), "CS_ERR_") {
			t.Errorf("%s does not tell how %s is called, or of its errors", page, name)
		}
	}
	testenv.NeedCommand(t, "groff")
	all, _ := filepath.Glob("man/*.[38]")
	for _, page := range all {
		if text, _ := os.ReadFile(page); strings.HasPrefix(string(text), ".so ") {
			continue
		}
		out, err := exec.Command("groff", "-man", "-ww", "-z", "-Tutf8", page).CombinedOutput()
		if err != nil || len(out) > 0 {
			t.Errorf("%s: %v %s", page, err, out)
		}
	}
}
