package metadata

import (
	"errors"
	"slices"

	"objstore/internal/oerr"
)

// QueryGetMany is QueryGetVersion for each of Lookups, from one view. Key must be the first lookup's
// key. It needs format level 3.
//
// The answer is one page: Found has the results of the first lookups, and at least one. A page ends
// when it is full, or before a key of another span. The caller asks again for the rest.
const QueryGetMany QueryOp = 22

// MaxLookups is the most lookups in one query.
const MaxLookups = 1024

// lookupPageBytes ends a page. It leaves room in a frame for a last version with MaxParts parts, and
// bounds how long other answers on the connection wait.
const lookupPageBytes = 1 << 20

// Lookup names one version, and the parts of it that are needed.
type Lookup struct {
	Key    string
	Target VersionID // zero for the newest version
	Select PartSelection
}

// LookupResult is the answer to one Lookup.
type LookupResult struct {
	Version *Version // may be a delete marker; nil if Err is set
	Body    []byte   // an inline body, if it was asked for. It is part of Answer.Body.
	Err     error    // NoSuchKey, NoSuchVersion or Corrupt
}

// Footprint estimates the bytes of memory that r takes. Its encoding is smaller.
func (r *LookupResult) Footprint() int {
	const fixed, perPair, perPart, perShard = 512, 32, 256, 8
	if r.Err != nil {
		return fixed + len(r.Err.Error())
	}
	v := r.Version
	n := fixed + len(v.Key) + len(r.Body) + len(v.Encryption.KeyName) + len(v.Encryption.Context)
	for _, pairs := range [...][]Pair{v.Headers, v.Tags} {
		for _, p := range pairs {
			n += perPair + len(p.Name) + len(p.Value)
		}
	}
	for i := range v.Parts {
		n += perPart
		if v.Parts[i].Blob != nil {
			n += perShard * len(v.Parts[i].Blob.Digests)
		}
	}
	return n
}

func (q *Query) validateLookups() error {
	if n := len(q.Lookups); n == 0 || n > MaxLookups || q.Lookups[0].Key != q.Key {
		return invalid("query %d: %d lookups, expected 1 to %d that begin with its key", q.Op, n, MaxLookups)
	}
	for _, l := range q.Lookups {
		if err := errors.Join(validKey(l.Key), l.Select.validate()); err != nil {
			return err
		}
	}
	return nil
}

func (x *reader) getMany(q *Query, a *Answer) error {
	a.Found = make([]LookupResult, 0, len(q.Lookups))
	room := lookupPageBytes
	for i, l := range q.Lookups {
		if room <= 0 || l.Key < x.sp.Start || (x.sp.End != "" && l.Key >= x.sp.End) {
			break
		}
		v, body, err := x.lookup(&Query{Op: QueryGetVersion, Key: l.Key, Target: l.Target, Select: l.Select, WithBody: q.WithBody})
		if err != nil && !concernsOneKey(oerr.KindOf(err)) {
			return err
		}
		a.Found = append(a.Found, LookupResult{v, body, err})
		size := a.Found[i].Footprint()
		if a.Body == nil { // the objects of a batch tend to have one size
			a.Body = slices.Grow(a.Body, len(body)*min(len(q.Lookups)-i, room/size+1))
		}
		a.Body = append(a.Body, body...)
		room -= size
	}
	if cap(a.Body) > len(a.Body)+len(a.Body)/4 { // Footprint does not count the spare capacity
		a.Body = slices.Clone(a.Body)
	}
	rest := a.Body // it no longer moves
	for i := range a.Found {
		a.Found[i].Body, rest = cutBody(rest, len(a.Found[i].Body))
	}
	return nil
}

func concernsOneKey(kind oerr.Kind) bool {
	return kind == oerr.NoSuchKey || kind == oerr.NoSuchVersion || kind == oerr.Corrupt
}

func cutBody(bodies []byte, n int) (body, rest []byte) {
	if n == 0 {
		return nil, bodies
	}
	return bodies[:n:n], bodies[n:]
}

// The least bytes of each encoding.
const (
	minLookup       = 6 + minID
	minLookupResult = 2
)

func appendLookup(b []byte, l *Lookup) []byte {
	return l.Target.append(l.Select.append(appendStr(b, l.Key)))
}

func readLookup(d *dec) Lookup {
	return Lookup{Key: d.str(), Select: readSelection(d), Target: readVersionID(d)}
}

func appendLookupResult(b []byte, r *LookupResult) []byte {
	if r.Err != nil {
		return appendStr(append(b, 1+byte(oerr.KindOf(r.Err))), causeText(r.Err))
	}
	b = appendVersion(append(b, 0), r.Version)
	b = r.Version.Bucket.append(r.Version.Omitted.append(b))
	return appendInt(b, int64(len(r.Body)))
}

// causeText returns an error's text without its operation, which the decoder adds again.
func causeText(err error) string {
	if e, ok := errors.AsType[*oerr.Error](err); ok && e.Err != nil {
		return e.Err.Error()
	}
	return err.Error()
}

// readLookupResults reads a page, and divides bodies among its results.
func readLookupResults(d *dec, bodies []byte) []LookupResult {
	found := list(d, minLookupResult, func(d *dec) (r LookupResult) {
		if code := d.u8(); code != 0 {
			return LookupResult{Err: oerr.E(askOp, oerr.Kind(code-1), errors.New(d.str()))}
		}
		v := readVersion(d)
		v.Omitted, v.Bucket = readOmitted(d), readBucketState(d)
		r.Version = &v
		r.Body, bodies = cutBody(bodies, int(d.num(uint64(len(bodies)))))
		return r
	})
	if len(found) == 0 || len(bodies) > 0 {
		d.failf("read %d lookup results and %d unclaimed body bytes, expected some and none", len(found), len(bodies))
	}
	return found
}
