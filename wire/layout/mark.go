package layout

import "stampede/wire"

// nameMarks replaces the record of each debt that is, or can be, the mark of the Ack's sender. body is the Ack's encoding.
func nameMarks(ack *Node, sender wire.ProcessorID, body []byte) {
	debts := ack.Field("debts")
	var a wire.Ack
	if debts == nil || a.Parse(body) != wire.OK {
		return
	}
	for i, certain := range a.Marks(sender) {
		record := "debt_or_mark"
		if certain {
			record = "mark"
		}
		entry, f := &debts.Fields[i], records()[record][0]
		entry.Name, entry.Type = record, record
		entry.Fields[0].Name, entry.Fields[0].About = f.name, f.about
	}
}
