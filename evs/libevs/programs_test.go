package libevs

import (
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/evs"
	"stampede/internal/daemon"
	"stampede/internal/testkit/testenv"
)

// old are the compiler's flags for programs of Corosync's time.
var old = []string{"-std=gnu89", "-Wno-pointer-sign", "-D_REENTRANT"}

// Programs that were written for Corosync compile unchanged and run.
func TestOldPrograms(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	each(t, func(t *testing.T, b *build) {
		t.Run("hash", func(t *testing.T) {
			path := b.program(t, "test/old_hash.c", old...)
			if out := run(t, serve(t, daemon.Policy{}), path, "2000"); !strings.Contains(out, "2000 messages verified") {
				t.Error(out)
			}
		})
		t.Run("groups", func(t *testing.T) {
			out := run(t, serve(t, daemon.Policy{}), b.program(t, "test/old_groups.c", old...))
			for _, line := range []string{"join 1", "leave 1", "member 1"} {
				if strings.Count(out, line+"\n") != 4 {
					t.Errorf("%q is not there four times:\n%s", line, out)
				}
			}
		})
	})
}

// The same for a program that floods with each of seven sizes.
func TestOldFlood(t *testing.T) {
	testenv.Long(t)
	each(t, func(t *testing.T, b *build) {
		// It reads no events while it floods, and they may be more than the default 1 GiB.
		t.Setenv("LIBEVS_MEMORY", "8589934592")
		out := run(t, serve(t, daemon.Policy{}), b.program(t, "test/old_flood.c", old...), "200")
		if n := strings.Count(out, "writes/s"); n != 7 {
			t.Errorf("%d results instead of 7:\n%s", n, out)
		}
		t.Log("\n" + out)
	}, plain, asan, tsan)
}

func TestLayout(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, b *build) {
		for _, std := range []string{"-std=gnu89", "-std=c99", "-std=c11", "-std=gnu17"} {
			run(t, "", b.program(t, "test/layout.c", std))
		}
	}, plain, clang)
}

// The headers compile without a warning, also with strict compilers.
func TestHeaders(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	source := testenv.TempFile(t, "headers.c",
		"#include <stampede/evs_x.h>\nint main(void) { return evs_x_version() == 0; }\n")
	for compiler, standards := range map[string][]string{
		"gcc": {"c89", "c99", "c17"}, "clang": {"c89", "c99", "c17"}, "g++": {"c++11", "c++20"}, "clang++": {"c++11", "c++20"}} {
		t.Run(compiler, func(t *testing.T) {
			testenv.NeedCommand(t, compiler)
			language := "c"
			if strings.HasSuffix(compiler, "++") {
				language = "c++"
			}
			for _, std := range standards {
				must(t, compiler, "-fsyntax-only", "-x", language, "-std="+std, "-pedantic", "-Wall", "-Wextra", "-Werror", "-Iinclude", source)
			}
		})
	}
}

func TestDynamic(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	each(t, func(t *testing.T, b *build) {
		run(t, serve(t, daemon.Policy{}), b.program(t, "test/dynamic.c"), filepath.Join(b.dir(), "libevs.so.4"))
	}, plain, clang)
}

func TestRegularEventTellsTheQuorum(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for expected, want := range []string{"counted 0, quorate 0", "counted 1, quorate 1", "counted 1, quorate 0"} {
		c := evs.Config{ID: 1, Expect: evs.Expected{Count: expected}, Peers: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:9")}}
		c.Bind = netip.MustParseAddrPort("127.0.0.1:0")
		_, socket := serveAt(t, c, daemon.Policy{})
		if got := run(t, socket, plain.program(t, "test/quorate.c")); got != want {
			t.Errorf("one of %d: got %q, want %q", expected, got, want)
		}
	}
}

func TestExitLeavesTheHandleOfAConstructorOpen(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	plain.program(t, "test/dynamic.c") // builds the library
	dir := t.TempDir()
	for _, step := range [][]string{
		{"libopener.so", "-shared", "-DOPENER", "-levs"}, {"libmiddle.so", "-shared", "-DMIDDLE", "-lopener"}, {"program", "-lmiddle"},
	} {
		flags := []string{"-fPIC", "-Iinclude", "test/constructor.c", "-L" + dir, "-L" + plain.dir(), "-Wl,-rpath," + dir + ":" + plain.dir()}
		flags = append(append(flags, "-o", filepath.Join(dir, step[0])), step[1:]...)
		if out, err := exec.Command("cc", flags...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	run(t, serve(t, daemon.Policy{}), filepath.Join(dir, "program"))
}

func TestValgrindFindsNoErrors(t *testing.T) {
	testenv.NotShort(t)
	testenv.NeedCommand(t, "valgrind")
	t.Parallel()
	run(t, serve(t, daemon.Policy{}), "valgrind", "-q", "--error-exitcode=1", plain.program(t, "test/valgrind.c"))
}

func TestPlusPlus(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	each(t, func(t *testing.T, b *build) {
		standards := []string{"-std=c++17"}
		if long {
			standards = []string{"-std=c++11", "-std=c++17", "-std=c++20"}
		}
		for _, std := range standards {
			run(t, serve(t, daemon.Policy{}), b.program(t, "test/plusplus.cc", std))
		}
	}, plain, clang, asan)
}

// versioned are the functions that had a symbol version in Corosync. Two had none.
var versioned = []string{"evs_dispatch", "evs_fd_get", "evs_finalize", "evs_initialize", "evs_join", "evs_leave",
	"evs_mcast_groups", "evs_mcast_joined", "evs_membership_get"}

// added are the functions that Corosync did not have. All begin with evs_x_.
var added = []string{"dispatch_timed", "flush", "info_get", "initialize", "keep", "last_error", "mcast", "release", "stats_get", "strerror",
	"temporary", "version"}

// The library has the symbols, versions and soname that programs linked with Corosync need.
func TestBinaryInterface(t *testing.T) {
	plain.need(t)
	library := filepath.Join(plain.dir(), "libevs.so.4.0.0")
	var got []string
	for line := range strings.SplitSeq(readelf(t, "--dyn-syms", library), "\n") {
		f := strings.Fields(line)
		if len(f) == 8 && f[3] == "FUNC" && f[4] == "GLOBAL" && f[6] != "UND" {
			got = append(got, f[7])
		}
	}
	want := []string{"evs_context_get", "evs_context_set"}
	for _, name := range versioned {
		want = append(want, name+"@@COROSYNC_EVS_2.0")
	}
	for _, name := range added {
		want = append(want, "evs_x_"+name+"@@STAMPEDE_EVS_1.0")
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("libevs.so.4 has\n%s\ninstead of\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	for file, name := range map[string]string{"libevs": "libevs.so.4", "libcoroipcc": "libcoroipcc.so.4"} {
		if d := readelf(t, "-d", filepath.Join(plain.dir(), file+".so")); !strings.Contains(d, "soname: ["+name+"]") {
			t.Errorf("%s is not the soname of %s:\n%s", name, file, d)
		}
	}
	// libgcc_s is for exceptions, the loader for thread-local variables.
	for line := range strings.SplitSeq(readelf(t, "-d", library), "\n") {
		if strings.Contains(line, "(NEEDED)") && !strings.Contains(line, "[libc.so.") &&
			!strings.Contains(line, "[libgcc_s.so.") && !strings.Contains(line, "[ld-linux") {
			t.Errorf("libevs needs more than libc: %s", line)
		}
	}
}

// The archive defines no names but those of the interface.
func TestArchive(t *testing.T) {
	testenv.NeedCommand(t, "nm")
	plain.need(t)
	archive := filepath.Join(plain.dir(), "libevs.a")
	out := testenv.Output(t, exec.Command("nm", "--defined-only", "--extern-only", "--format=posix", archive))
	count := 0
	for line := range strings.SplitSeq(strings.TrimSpace(out), "\n") {
		name, _, isSymbol := strings.Cut(line, " ")
		switch {
		case strings.HasPrefix(name, "evs_"):
			count++
		case isSymbol && !strings.HasPrefix(line, filepath.Join(plain.dir(), "libevs.a")):
			t.Errorf("libevs.a has %s", name)
		}
	}
	if want := len(versioned) + 2 + len(added); count != want {
		t.Errorf("libevs.a has %d functions of the interface, not %d", count, want)
	}
}

func readelf(t *testing.T, arg ...string) string {
	t.Helper()
	testenv.NeedCommand(t, "readelf")
	return testenv.Output(t, exec.Command("readelf", append([]string{"-W"}, arg...)...))
}

// A program that was linked with Corosync's library runs with this one. A library that
// has only the names and versions stands for Corosync's.
func TestLinkedLongAgo(t *testing.T) {
	plain.need(t)
	dir := t.TempDir()
	original := filepath.Join(dir, "libevs.so.4")
	source := "void evs_context_get(void){} void evs_context_set(void){}"
	for _, name := range versioned {
		source += " void " + name + "(void){}"
	}
	script := testenv.TempFile(t, "original.map", "COROSYNC_EVS_2.0 { global: "+strings.Join(versioned, "; ")+"; };\n")
	must(t, "gcc", "-shared", "-fPIC", "-Wl,-soname,libevs.so.4", "-Wl,--version-script="+script,
		"-o", original, testenv.TempFile(t, "original.c", source))
	program := filepath.Join(dir, "program")
	must(t, "gcc", "-Iinclude", "-pthread", "-o", program, "test/old_groups.c", original)
	c, out := command(t, serve(t, daemon.Policy{}), program)
	c.Env = append(c.Env, "LD_LIBRARY_PATH="+plain.dir(), "LD_BIND_NOW=1")
	if err := c.Run(); err != nil || strings.Contains(out.String(), "version information") {
		t.Errorf("%v\n%s", err, out)
	}
}
