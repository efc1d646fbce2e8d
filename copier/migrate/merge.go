package migrate

import (
	"iter"

	"objstore/copier"
)

// pair is a key's history in both stores.
type pair struct {
	key      string
	src, dst []copier.Version
	unsure   bool // the listings do not settle it: look the key up
	hidden   bool // found by a hiddenSearch
}

// merge visits every key of either listing, holding one key of each. The destination's is sorted.
// The source's order only affects speed: a key that comes late, or not at all, is marked unsure.
func merge(src, dst iter.Seq2[copier.History, error], visit func(pair)) error {
	next, stop := iter.Pull2(dst)
	defer stop()
	d, dstErr, more := next()
	var highest string
	for s, err := range src {
		if err != nil {
			return err
		}
		for ; more && dstErr == nil && d.Key < s.Key; d, dstErr, more = next() {
			visit(pair{key: d.Key, dst: d.Versions, unsure: true})
		}
		if dstErr != nil {
			return dstErr
		}
		p := pair{key: s.Key, src: s.Versions, unsure: s.Key <= highest || !s.Whole()}
		highest = max(highest, s.Key)
		if more && d.Key == s.Key {
			p.dst = d.Versions
			d, dstErr, more = next()
		}
		visit(p)
	}
	for ; more && dstErr == nil; d, dstErr, more = next() {
		visit(pair{key: d.Key, dst: d.Versions, unsure: true})
	}
	return dstErr
}
