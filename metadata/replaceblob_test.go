package metadata

import "objstore/internal/ident"

// successorOf returns a complete 2+1 blob that may replace old.
func successorOf(old *Blob, pg ident.PG, attempt byte) *Blob {
	next := *old
	next.ID, next.PG = SuccessorID(old.ID, pg, ident.ID{15: attempt}), pg
	next.K, next.M, next.Missing, next.Digests = 2, 1, 0, []uint64{7, 8, 9}
	return &next
}
