package replication

import "math"

// A revision numbers the rules of this package that decide the replicated state, as a version numbers those of the
// machine. It changes only with a Switch. Earlier revisions stay in the code, because old logs are applied again.
//
//	0   the rules of Stampede 0.3.0
//	1   sessions have identities and can be watched, results have a limit, and eviction spares other clients
//	2   retired sessions have a limit of their own

// Revision is the latest revision.
const Revision = 2

// revisedVersion is the version that a Switch or a snapshot above revision 0 shows to replicas of Stampede 0.3.0. They
// lack it, and end with ErrVersion. The true version follows in a place that they do not read. A program of that
// release with exactly this MaxVersion ends only at the next comparison of checksums.
const revisedVersion = math.MaxInt32
