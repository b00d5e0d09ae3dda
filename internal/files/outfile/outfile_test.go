package outfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"stampede/internal/testkit/testenv"
)

func read(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// Earlier results are never under the name of the new ones, and only whole results destroy them.
func TestEarlierResults(t *testing.T) {
	dir := t.TempDir()
	path, link := filepath.Join(dir, "results"), filepath.Join(dir, "latest")
	testenv.Must(t, errors.Join(os.WriteFile(path, []byte("old"), 0o666), os.Symlink("results", link)))
	for _, c := range []struct {
		err                  error // returned by the write
		whole                bool
		want, stale, partial string
	}{
		{errors.New("no space"), true, "", "old", ""},
		{nil, false, "", "old", "new"},
		{nil, true, "new", "", ""},
	} {
		f, err := Create(link)
		testenv.Must(t, err)
		err = f.Commit(func(w io.Writer) error {
			io.WriteString(w, "new")
			if text := read(link); text != "" {
				t.Errorf("during the run: %q", text)
			}
			return c.err
		}, c.whole)
		if (err == nil) != (c.want != "") || c.err != nil && !errors.Is(err, c.err) || read(link) != c.want || read(path) != c.want || read(path+Stale) != c.stale || read(path+".new") != c.partial {
			t.Errorf("%+v: %v, %q, stale %q", c, err, read(path), read(path+Stale))
		}
	}
}

func TestPartialResultsWithoutEarlierOnes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results")
	f, err := Create(path)
	testenv.Must(t, err)
	f.WriteString("new")
	if err := f.Commit(nil, false); err != nil || read(path) != "new" {
		t.Errorf("%v, %q", err, read(path))
	}
}

// With --csv /dev/stdout >>log, the log is neither moved nor emptied.
func TestRedirectedOutput(t *testing.T) {
	testenv.NeedLinux(t)
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	testenv.Must(t, err)
	defer log.Close()
	log.WriteString("old ")
	if err := WriteFile(fmt.Sprint("/dev/fd/", log.Fd()), []byte("new")); err != nil || read(log.Name()) != "old new" {
		t.Errorf("%v, %q", err, read(log.Name()))
	}
}

func TestEmptyPathIsRefused(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, os.WriteFile(".new", []byte("kept"), 0o600))
	if err := WriteFile("", []byte("results")); err == nil || read(".new") != "kept" {
		t.Errorf("%v, and the file .new has %q", err, read(".new"))
	}
}
