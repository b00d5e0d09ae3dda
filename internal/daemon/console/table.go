package console

import (
	"cmp"
	"fmt"
	"io"
	"reflect"
	"strings"

	"stampede/internal/text/printable"
	"stampede/internal/text/table"
)

// WriteTable writes a table with a line for each struct of a list. Each column is a
// field, by its name in JSON; the head of the column is that name in capitals, without the
// unit. So text and JSON use the same words. Put the longest column last: it is cut if the
// table is wider than printable.Columns.
func WriteTable[T any](w io.Writer, list []T, columns ...string) error {
	var t table.Table
	cells := make([]any, len(columns))
	for c, name := range columns {
		cells[c] = strings.ReplaceAll(strings.ToUpper(name), "_BYTES", "")
	}
	t.Row(cells...)
	fields := map[string][]int{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		fields[name] = f.Index
	}
	for i := range list {
		for c, name := range columns {
			cells[c] = cell(name, reflect.ValueOf(&list[i]).Elem().FieldByIndex(fields[name]).Interface())
		}
		t.Row(cells...)
	}
	for line := range strings.Lines(t.String()) {
		if r := []rune(line); len(r) > printable.Columns+1 {
			line = string(r[:printable.Columns-1]) + "…\n"
		}
		if _, err := io.WriteString(w, line); err != nil {
			return err
		}
	}
	return nil
}

// cell returns a value as text: what was counted or measured is rounded, and what is
// empty or false is a dash.
func cell(name string, value any) string {
	text, bytes := "", strings.Contains(name, "bytes")
	switch v := value.(type) {
	case bool:
		if v {
			text = "yes"
		}
	case float64:
		if bytes {
			return Bytes(v)
		}
		return scaled(v, "")
	case int:
		if bytes {
			return Bytes(float64(v))
		}
		if name == "pid" && v == 0 { // the process is unknown
			return "-"
		}
		return fmt.Sprint(v)
	case uint64:
		if name == "id" {
			return fmt.Sprint(v)
		}
		return cell(name, float64(v))
	case string:
		text = v
	case []string:
		text = strings.Join(v, ", ")
	default:
		text = strings.Trim(fmt.Sprint(v), "[]")
	}
	return cmp.Or(text, "-")
}
