package keyfile

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestCleaningOfOldFilesSparesTheKeyOfTheUser(t *testing.T) {
	testenv.NeedCommand(t, "systemd-tmpfiles")
	dir := t.TempDir()
	t.Setenv("XDG_RUNTIME_DIR", dir)
	key, err := ForUser()
	testenv.Must(t, err)
	other := filepath.Join(filepath.Dir(UserPath()), "other")
	testenv.Must(t, os.WriteFile(other, nil, 0o600))
	testenv.Output(t, exec.Command("systemd-tmpfiles", "--clean", testenv.TempFile(t, "clean.conf", "e "+dir+" - - - 0\n")))
	if _, err := os.Stat(other); err == nil {
		t.Fatal("nothing was cleaned")
	}
	if again, err := ForUser(); err != nil || again != key {
		t.Errorf("the key has changed, or is unreadable: %v", err)
	}
}
