package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"stampede/internal/files/outfile"
	"stampede/internal/text/printable"
)

// Outputs are the places, besides the table, where results go. The fields have the names of
// flags; "" means nowhere.
type Outputs struct {
	JSON      string // path of the file for the results as JSON; "-" = standard output, "" = none
	Report    string // path of the file for the results as an HTML page; "" = none
	CSV       string // path of the file for the results as CSV; "" = none
	Benchstat string // path of the file for the results in the format of Go's benchmarks; "" = none
	Hdr       string // directory that gets the latencies of each run, in the formats of HdrHistogram; "" = none
	Record    string // directory in which a dated subdirectory is made for the results and their environment; "" = none

	files []outputFile
	dir   string // path of the dated subdirectory that was made to record these runs; "" = none
}

// outputFile is a file of Outputs.
type outputFile struct {
	*outfile.File
	flag  string
	write func(io.Writer, []Result) error // writes the results to the file at the end; nil if the file is written during the runs
}

// retire moves the results of earlier runs aside, before anything can fail.
func (o *Outputs) retire() (err error) {
	paths := []string{o.Report, o.CSV, o.Benchstat}
	if o.JSON != "-" {
		paths = append(paths, o.JSON)
	}
	if o.Hdr != "" {
		for _, pattern := range hdrFiles {
			names, _ := fs.Glob(os.DirFS(o.Hdr), pattern)
			for _, name := range names {
				paths = append(paths, filepath.Join(o.Hdr, name))
			}
		}
	}
	for _, path := range paths {
		_, e := outfile.Retire(path)
		err = errors.Join(err, e)
	}
	return err
}

// open opens everything before anything is measured, so that mistakes show at once.
func (o *Outputs) open(ctx context.Context, b *Options, where *site) (err error) {
	if o.JSON != "-" {
		err = o.add("json", o.JSON, writeJSON)
	}
	if err == nil {
		err = o.add("report", o.Report, writeReport)
	}
	if err == nil {
		err = o.add("csv", o.CSV, writeCSV)
	}
	if err == nil {
		err = o.add("benchstat", o.Benchstat, writeBenchstat)
	}
	if err == nil && o.Hdr != "" {
		if err = os.MkdirAll(o.Hdr, 0o777); err != nil {
			err = fmt.Errorf("hdr: %w", err)
		}
	}
	if err == nil && o.Record != "" {
		err = o.openRecord(ctx, b, where)
	}
	if err != nil {
		o.abandon()
	}
	return err
}

func (o *Outputs) add(flag, path string, write func(io.Writer, []Result) error) error {
	if path == "" {
		return nil
	}
	file, err := outfile.Create(path)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	o.files = append(o.files, outputFile{file, flag, write})
	return nil
}

// openRecord makes a directory that keeps the runs of b for others to look at:
//
//	YYYY-MM-DD-HHMM/   further ones of a minute end in -02, -03, …
//	  environment.txt  the command, the machine and the versions
//	  table.txt        the table that was shown
//	  benchstat.txt    see writeBenchstat
//	  details.tar.gz   see writeDetails
func (o *Outputs) openRecord(ctx context.Context, b *Options, where *site) error {
	var environment bytes.Buffer
	if err := describe(ctx, &environment, b.Version, b.Base.Lab, where.machines); err != nil {
		return err
	}
	if err := os.MkdirAll(o.Record, 0o777); err != nil {
		return fmt.Errorf("record: %w", err)
	}
	minute := filepath.Join(o.Record, time.Now().Format("2006-01-02-1504"))
	dir, err := minute, os.Mkdir(minute, 0o777)
	for n := 2; errors.Is(err, fs.ErrExist); n++ {
		dir = fmt.Sprintf("%s-%02d", minute, n)
		err = os.Mkdir(dir, 0o777)
	}
	if err != nil {
		return fmt.Errorf("record: %w", err)
	}
	o.dir = dir
	if err := o.add("record", filepath.Join(dir, "table.txt"), nil); err != nil {
		return err
	}
	b.Table = recorded{io.MultiWriter(o.files[len(o.files)-1].File, b.Table), b.Table}
	return errors.Join(
		o.add("record", filepath.Join(dir, "benchstat.txt"), writeBenchstat),
		o.add("record", filepath.Join(dir, archiveName), writeDetails),
		o.add("record", filepath.Join(dir, "environment.txt"), func(w io.Writer, results []Result) error {
			_, err := fmt.Fprintf(w, "%s\nruns      %d of %d\n", &environment, len(results), max(len(results), len(b.Runs)))
			return err
		}))
}

// recorded writes the table both to the user's output and to the file of a record.
type recorded struct {
	io.Writer
	shown io.Writer
}

func (r recorded) Unwrap() io.Writer { return r.shown }

// commit writes the results. If they are not whole, because the runs were interrupted, older ones are kept too.
func (o *Outputs) commit(results []Result, whole bool) (err error) {
	if o.JSON == "-" {
		err = writeJSON(printable.Stdout, results)
	}
	for _, f := range o.files {
		var write func(io.Writer) error
		if f.write != nil {
			write = func(w io.Writer) error { return f.write(w, results) }
		}
		if e := f.Commit(write, whole); e != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", f.flag, e))
		}
	}
	if o.Hdr != "" {
		err = errors.Join(err, eachHdr(results, func(name string, text []byte) error {
			return outfile.WriteFile(filepath.Join(o.Hdr, name), text)
		}))
	}
	return err
}

// abandon removes what was made for results that did not come.
func (o *Outputs) abandon() {
	for _, f := range o.files {
		f.Abandon()
	}
	if o.dir != "" {
		os.Remove(o.dir)
	}
}
