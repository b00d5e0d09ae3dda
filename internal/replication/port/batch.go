package port

// TakesBatches is a bit of Welcome.Last on a connection for queries. Clients of release 0.20.0 refuse a replica that
// does not set it.
const TakesBatches = 1

// MaxBatchBytes is the maximum length of a batch without the type of its frame. The longest query just fits.
const MaxBatchBytes = 4 + MaxQuery

// AppendToBatch adds a query to the frame of a batch, and begins the frame if that is empty. It reports false if the
// query does not fit.
func AppendToBatch(frame, query []byte) (_ []byte, ok bool) {
	if len(frame) == 0 {
		frame = appendHead(frame, TypeBatch, 0)
	}
	length := int(le.Uint32(frame)) + 4 + len(query)
	if length > 1+MaxBatchBytes {
		return frame, false
	}
	le.PutUint32(frame, uint32(length))
	return append(le.AppendUint32(frame, uint32(len(query))), query...), true
}

// NextQuery splits the body of a batch into its first query and the rest.
func NextQuery(body []byte) (query, rest []byte, err error) {
	if len(body) < 4 || uint64(le.Uint32(body)) > uint64(len(body)-4) {
		return nil, nil, Errorf(Invalid, "the length of a batch does not fit its queries: see docs/port.md")
	}
	end := 4 + int(le.Uint32(body))
	return body[4:end:end], body[end:], nil
}

// AppendRefusal appends e as the outcome of one query of a batch.
func (e *Error) AppendRefusal(b []byte) []byte { return e.appendAs(b, TypeRefusal) }

// AppendCut appends the notice that, of the unanswered queries of a batch, only the first will be answered.
func AppendCut(b []byte) []byte { return appendHead(b, TypeCut, 0) }
