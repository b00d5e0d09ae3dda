package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Browse opens a page in Chromium, and returns its document after the scripts have run.
func Browse(t *testing.T, page []byte) string {
	t.Helper()
	Long(t)
	NeedCommand(t, "chromium")
	path := filepath.Join(t.TempDir(), "page.html")
	Must(t, os.WriteFile(path, page, 0o666))
	arg := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--user-data-dir=" + t.TempDir(), "--dump-dom", "file://" + path}
	if os.Geteuid() == 0 {
		arg = append([]string{"--no-sandbox"}, arg...) // without it Chromium does not start as root
	}
	out, err := exec.CommandContext(t.Context(), "chromium", arg...).Output()
	Must(t, err)
	return string(out)
}
