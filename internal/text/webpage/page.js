"use strict";
// Draws the charts of a page: see Chart in webpage.go for their data.

// Colours that people with any colour vision can tell apart (Okabe and Ito), on light and on dark pages. After the
// last one they start again, with dashes.
const colours = ["#0080c8", "#d55e00", "#009e73", "#cc79a7", "#c78a00", "#56b4e9", "#8a63d2", "#7f8c8d"];

// short writes a number with three digits: 1234567 is 1.23M.
function short(v) {
	if (v == null) return "";
	const steps = [[1e9, "G"], [1e6, "M"], [1e3, "k"]];
	for (const [size, letter] of steps) if (Math.abs(v) >= size) return +(v / size).toPrecision(3) + letter;
	return "" + +v.toPrecision(3);
}

// duration writes a time in µs with its unit.
function duration(us) {
	if (us == null) return "";
	const [size, unit] = us >= 999500 ? [1e6, "s"] : us >= 999.5 ? [1e3, "ms"] : [1, "µs"];
	return +(us / size).toPrecision(3) + " " + unit;
}

function draw(place) {
	const c = JSON.parse(place.dataset.chart);
	const css = getComputedStyle(document.documentElement), colour = name => css.getPropertyValue(name).trim();
	const named = v => c.X.Names ? c.X.Names[c.At.indexOf(v)] ?? "" : short(v);
	const format = c.Y.Microseconds ? duration : short;
	const data = [c.At], bands = [], series = [{ label: c.X.Label, value: (_, v) => v == null ? "" : named(v) }];
	c.Lines.forEach((line, i) => {
		const own = colours[i % colours.length], dash = i < colours.length ? undefined : [6, 4];
		data.push(line.Values);
		series.push({ label: line.Name, stroke: own, width: 2, dash, value: (_, v) => format(v), spanGaps: true, points: { show: c.At.length < 30, size: 6, fill: own } });
		const edgeOf = series.length - 1;
		if (!line.High) return;
		// The edges are lines that are not drawn, and follow the line when it is switched off.
		bands.push({ series: [data.length, data.length + 1], fill: own + "30" });
		for (const edge of [line.High, line.Low]) {
			data.push(edge);
			series.push({ label: line.Name + " edge", stroke: "transparent", points: { show: false }, spanGaps: true, edgeOf });
		}
	});
	const axis = a => ({ label: a.Label, stroke: colour("--soft"), grid: { stroke: colour("--line"), width: 1 }, ticks: { stroke: colour("--line") } });
	const failing = c.Lines.filter(line => line.Failed); // each has a row of crosses above the chart
	const marks = plot => {
		const ctx = plot.ctx;
		ctx.save();
		ctx.strokeStyle = ctx.fillStyle = colour("--bad");
		ctx.textAlign = "left";
		ctx.font = 12 * devicePixelRatio + "px system-ui, sans-serif";
		for (const m of c.Marks ?? []) {
			const x = plot.valToPos(m.At, "x", true);
			ctx.beginPath();
			ctx.moveTo(x, plot.bbox.top);
			ctx.lineTo(x, plot.bbox.top + plot.bbox.height);
			ctx.stroke();
			ctx.fillText(m.Text, x + 6, plot.bbox.top + 14 * devicePixelRatio);
		}
		if (c.Limit) {
			const y = plot.valToPos(c.Limit, "y", true);
			ctx.lineWidth = devicePixelRatio;
			ctx.setLineDash([6, 4]);
			ctx.beginPath();
			ctx.moveTo(plot.bbox.left, y);
			ctx.lineTo(plot.bbox.left + plot.bbox.width, y);
			ctx.stroke();
			ctx.fillText("bound: " + format(c.Limit), plot.bbox.left + 6, y - 9 * devicePixelRatio);
		}
		ctx.textAlign = "center";
		ctx.font = "bold " + 18 * devicePixelRatio + "px system-ui, sans-serif";
		failing.forEach((line, i) => {
			ctx.fillStyle = colours[c.Lines.indexOf(line) % colours.length];
			const y = plot.bbox.top - (10 * i + 8) * devicePixelRatio;
			for (const at of line.Failed) ctx.fillText("×", plot.valToPos(at, "x", true), y);
		});
		ctx.restore();
	};
	const x = axis(c.X), y = axis(c.Y);
	y.size = 70;
	if (c.X.Log) x.filter = (_, all) => all.map(v => /^[125]/.test(v.toExponential()) ? v : null);
	y.values = (_, all) => all.map(format);
	x.values = (_, all) => all.map(v => v == null ? "" : named(v));
	if (c.X.Names) x.splits = () => c.At;
	const logRange = (_, low, high) =>
		uPlot.rangeLog(Math.min(low ?? 1, c.Limit || Infinity), Math.max(high ?? 10, c.Limit), 10, true);
	place.replaceChildren();
	new uPlot({
		width: place.clientWidth, height: 320, series, bands, axes: [x, y],
		padding: [16 + 10 * failing.length, null, null, null],
		scales: { x: { time: false, distr: c.X.Log ? 3 : 1 }, y: { distr: c.Y.Log ? 3 : 1, range: c.Y.Log ? logRange : (_, low, high) => [0, high * 1.05 || 1] } },
		hooks: {
			draw: [marks],
			setSeries: [(plot, i, change) => {
				if (change.show != null) series.forEach((s, edge) => { if (i && s.edgeOf === i) plot.setSeries(edge, { show: change.show }); });
			}],
		},
	}, data, place);
	// The edges need no place in the legend.
	place.querySelectorAll(".u-legend .u-series").forEach((row, i) => { if (series[i].edgeOf) row.style.display = "none"; });
}

const all = () => document.querySelectorAll("[data-chart]").forEach(draw);
all();
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", all);
let later;
addEventListener("resize", () => { clearTimeout(later); later = setTimeout(all, 100); });
