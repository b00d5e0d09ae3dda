// Package webpage writes figures as one HTML page, which needs no network: charts, tables and heat maps, in light or dark
// as the reader's system is.
//
// uPlot draws the charts (https://github.com/leeoniya/uPlot, version 1.6.32, from the npm package uplot; its licence is in
// uPlot.LICENSE).
package webpage

import (
	_ "embed"
	"encoding/json"
	"html/template"
	"io"
	"slices"
	"sync"
)

// Page is a page.
type Page struct {
	Title    string
	Summary  string // the main result in a few words, shown at the top of the page
	Bad      bool   // whether the page's summary reports a problem, and so is shown in red
	Warnings []string
	Facts    []Fact
	Sections []Section
}

// Fact is a line of the list at the top of a page.
type Fact struct{ Name, Value string }

// Section is a part of a page.
type Section struct {
	Title, Text string
	Charts      []Chart
	Tables      []Table
}

// Chart has lines over a common axis.
type Chart struct {
	Title, Text string
	X, Y        Axis
	At          []float64 // X coordinates of the chart's data points, ascending; all its lines share them
	Lines       []Line
	Marks       []Mark
	Limit       float64 // Y coordinate of a dashed horizontal line; 0 = none
}

// MaxLines is the number of colours that a chart has for its lines.
const MaxLines = 8

// Split divides the lines of a chart among as many charts as give each line a colour of its own.
func (c Chart) Split() (parts []Chart) {
	for lines := range slices.Chunk(c.Lines, MaxLines) {
		c.Lines = lines
		parts = append(parts, c)
	}
	return parts
}

// Axis is an axis of a chart.
type Axis struct {
	Label string
	Log   bool
	Names []string // tick labels shown in place of numbers on the X axis, indexed like Chart.At; nil = show numbers

	Microseconds bool // whether the values are times in µs, which are shown with a unit that fits; only for the Y axis
}

// Line is a line of a chart. Its slices have a value for each position; nil is a gap.
type Line struct {
	Name      string
	Values    []*float64
	Low, High []*float64 // lower and upper edge of a band around the chart's line, for each X coordinate; nil = no band
	Failed    []float64  // X coordinates that get a cross above the chart
}

// Mark is a vertical line with a text.
type Mark struct {
	At   float64
	Text string
}

// Table is a table, or a heat map if its cells have shades.
type Table struct {
	Title, Text string
	Head        []string
	Rows        [][]Cell
	Map         bool // whether the table is drawn as a heat map, with cells of equal width
}

// Cell is a cell of a table.
type Cell struct {
	Text  string
	Shade float64 // intensity of the cell's background colour, from 0 (none) to 1 (full)
	Bad   bool    // whether the cell is shaded in red, as a warning, instead of blue
}

//go:embed page.html
var body string

//go:embed page.js
var script string

//go:embed uPlot.js
var plotter string

//go:embed uPlot.css
var style string

var pages = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("page").Funcs(template.FuncMap{
		"percent": func(share float64) float64 { return 100 * share },
		"script":  func() template.JS { return template.JS(plotter + "\n" + script) },
		"style":   func() template.CSS { return template.CSS(style) },
		"data": func(c Chart) (template.HTMLAttr, error) {
			text, err := json.Marshal(c)
			return template.HTMLAttr(`data-chart="` + template.HTMLEscapeString(string(text)) + `"`), err
		},
	}).Parse(body))
})

// Write writes the page.
func (p *Page) Write(w io.Writer) error { return pages().Execute(w, p) }
