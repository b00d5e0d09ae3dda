package corosync

import (
	"debug/elf"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"stampede/internal/testkit/rig"
	"stampede/internal/testkit/testenv"
)

const cmapTypes = "int8 uint8 int16 uint16 int32 uint32 int64 uint64 float double string"

// interfaces lists what programs that were linked with Corosync's libraries may ask the loader for.
var interfaces = []struct{ name, version, node, prefix, functions string }{
	{"cpg", "4", "COROSYNC_CPG_1.0", "cpg_", `initialize model_initialize finalize fd_get max_atomic_msgsize_get dispatch join leave
		mcast_joined membership_get local_get flow_control_state_get context_get context_set zcb_alloc zcb_free zcb_mcast_joined
		iteration_initialize iteration_next iteration_finalize`},
	{"quorum", "5", "COROSYNC_QUORUM_1.0", "quorum_", `initialize model_initialize finalize fd_get getquorate dispatch trackstart
		trackstop context_get context_set`},
	{"votequorum", "8", "COROSYNC_VOTEQUORUM_1.0", "votequorum_", `initialize finalize dispatch fd_get getinfo setexpected setvotes
		trackstart trackstop context_get context_set qdevice_register qdevice_unregister qdevice_update qdevice_poll qdevice_master_wins`},
	{"cmap", "4", "COROSYNC_CMAP_1.0", "cmap_", `initialize initialize_map finalize fd_get dispatch context_get context_set set delete get
		inc dec iter_init iter_next iter_finalize track_add track_delete` +
		strings.ReplaceAll(" "+cmapTypes, " ", " get_") + strings.ReplaceAll(" "+cmapTypes, " ", " set_")},
	{"cfg", "7", "COROSYNC_CFG_0.82", "corosync_cfg_", `initialize finalize fd_get dispatch trackstart trackstop ring_status_get
		node_status_get get_node_addrs local_get kill_node try_shutdown replyto_shutdown reload_config reopen_log_files`},
	{"corosync_common", "4", "", "", "cs_strerror qb_to_cs_error hdb_error_to_cs"},
}

// Each library exports its functions in its version node and nothing else, and needs no other library of the project.
func TestSymbols(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	for _, l := range interfaces {
		soname := "lib" + l.name + ".so." + l.version
		file, err := elf.Open(filepath.Join(libraries(t, plain), soname))
		testenv.Must(t, err)
		defer file.Close()
		if got, _ := file.DynString(elf.DT_SONAME); !slices.Equal(got, []string{soname}) {
			t.Errorf("%s has the SONAME %v", soname, got)
		}
		needed, _ := file.ImportedLibraries()
		for _, name := range needed {
			if !slices.ContainsFunc([]string{"libc.", "libgcc_s.", "libpthread.", "ld-"}, func(p string) bool { return strings.HasPrefix(name, p) }) {
				t.Errorf("%s needs %s", soname, name)
			}
		}
		var got, want []string
		all, err := file.DynamicSymbols()
		testenv.Must(t, err)
		for _, s := range all {
			if s.Section != elf.SHN_UNDEF && s.Name != l.node {
				got = append(got, s.Name+"@"+s.Version)
			}
		}
		for name := range strings.FieldsSeq(l.functions) {
			want = append(want, l.prefix+name+"@"+l.node)
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s exports\n%v, want\n%v", soname, got, want)
		}
	}
}

// The installed headers have the right numbers and layouts, and pkg-config finds them and the libraries.
func TestInstall(t *testing.T) {
	testenv.NotShort(t)
	t.Parallel()
	testenv.NeedCommand(t, "pkg-config")
	libraries(t, plain)
	root := t.TempDir()
	makeTarget(t, plain, "install", "DESTDIR="+root, "PREFIX=/opt")
	query := exec.Command("pkg-config", "--cflags", "--libs", "corosync")
	for _, l := range interfaces {
		query.Args = append(query.Args, "lib"+l.name)
	}
	query.Env = []string{"PKG_CONFIG_LIBDIR=" + root + "/opt/lib/stampede-corosync/pkgconfig", "PKG_CONFIG_SYSROOT_DIR=" + root}
	out, err := query.Output()
	testenv.Must(t, err)
	// The linker's trace shows that it has not fallen back on libraries of the system.
	flags := slices.Concat(cFlags, []string{"-shared", "-fPIC", "-o", filepath.Join(t.TempDir(), "layout"), "-H", "-Wl,--trace", "test/layout.c"})
	used, err := exec.Command("gcc", append(flags, strings.Fields(string(out))...)...).CombinedOutput()
	if err != nil || strings.Contains(string(used), "/usr/include/corosync/") || strings.Count(string(used), root+"/opt/lib/") != len(interfaces) {
		t.Errorf("%v\n%s", err, used)
	}
	makeTarget(t, plain, "uninstall", "DESTDIR="+root, "PREFIX=/opt")
	filepath.WalkDir(root, func(path string, d fs.DirEntry, _ error) error {
		if strings.Contains(path, "stampede-corosync") || !d.IsDir() {
			t.Errorf("%s is left", path)
		}
		return nil
	})
}

// Each header compiles alone, as C99 and as C++.
func TestHeaders(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	headers, _ := filepath.Glob("include/corosync/*.h")
	flags := slices.Concat([]string{"-fsyntax-only", "-Wall", "-Wextra", "-Werror", "-pedantic"}, ownHeaders)
	rig.Build(t, "gcc", slices.Concat(flags, []string{"-std=c99"}, headers)...)
	rig.Build(t, "g++", slices.Concat(flags, []string{"-xc++"}, headers)...)
}

// The conformance test, with its numbers and layouts, also compiles with Corosync's headers.
func TestHeadersOfCorosync(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.NeedCommand(t, "pkg-config")
	if exec.Command("pkg-config", "libcpg", "libquorum", "libvotequorum", "libcmap", "libcfg").Run() != nil {
		testenv.Skip(t, "Corosync's headers are missing")
	}
	sources, _ := filepath.Glob("test/*.c")
	rig.Build(t, "gcc", slices.Concat(cFlags, []string{"-fsyntax-only"}, sources)...)
}
