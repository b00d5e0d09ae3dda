package main

import (
	"fmt"
	"strings"

	"stampede/internal/sim"
	"stampede/internal/sim/situation"
	"stampede/internal/text/table"
)

// A record is the committed table: the cells of each row, by its name.
type record map[string][]cell

const maxRecordBytes = 1 << 20

// parseRecord reads what record.String has written.
func parseRecord(text string) (record, error) {
	if len(text) > maxRecordBytes {
		return nil, fmt.Errorf("it is longer than %d bytes", maxRecordBytes)
	}
	r := record{}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		if len(words) != 1+len(situation.Columns) {
			return nil, fmt.Errorf("row %q has %d cells instead of %d", words[0], len(words)-1, len(situation.Columns))
		}
		cells := make([]cell, len(situation.Columns))
		for i, word := range words[1:] {
			c := &cells[i]
			if _, err := fmt.Sscanf(word, "%g/%g", &c.median, &c.worst); err != nil || strings.Trim(word, "0123456789./") != "" {
				return nil, fmt.Errorf("row %q has %q instead of MEDIAN/WORST", words[0], word)
			}
		}
		r[words[0]] = cells
	}
	return r, nil
}

func (r record) set(row *situation.Situation, runs []sim.Speed) {
	r[row.Name] = nil
	for _, c := range situation.Columns {
		r[row.Name] = append(r[row.Name], summarize(c.Sorted(row, runs)))
	}
}

// String leaves out rows that no longer exist.
func (r record) String() string {
	var t table.Table
	head := []any{"# median/worst"}
	for _, c := range situation.Columns {
		head = append(head, c.Name)
	}
	t.Row(head...)
	for row := range strings.FieldsSeq(rows) {
		line := []any{row}
		for _, c := range r[row] {
			line = append(line, c)
		}
		if r[row] != nil {
			t.Row(line...)
		}
	}
	return "# Written by go run ./internal/sim/speed -long -update\n" + t.String()
}
