package metadata

import (
	"slices"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

// rehearsalItems is how many items of a command's list one rehearsal covers.
const rehearsalItems = 4

// Rehearse implements host.Config.Rehearse. Each function reads what Apply would read for the
// command, or for a few items of its list, and calls no hook. Commands that concern a whole bucket
// are rare, and get none. Neither does group 0, which has another state machine.
func (m *Machine) Rehearse(group ident.Group, index uint64, data []byte) []func(host.ReadWriter) {
	if group == 0 || len(data) < minHeader {
		return nil
	}
	switch Op(data[1]) {
	case OpPut, OpDelete, OpDeleteVersion, OpSetTags, OpSetRetention, OpSetLegalHold, OpReplaceBlob,
		OpCreateUpload, OpPutPart, OpCompleteUpload, OpAbortUpload, OpRepairDone:
		return []func(host.ReadWriter){func(rw host.ReadWriter) {
			if c, err := DecodeCommand(data); err == nil {
				m.rehearse(rw, index, c)
			}
		}}
	case OpGarbageDone:
		return rehearseGarbageDone(data)
	case OpAbandon:
		return rehearseList(m, index, data, func(c *Command) *[]ident.ID { return &c.Blobs })
	case OpExpire:
		return rehearseList(m, index, data, func(c *Command) *[]Expiration { return &c.Expirations })
	case OpLanded:
		return rehearseList(m, index, data, func(c *Command) *[]Landing { return &c.Landings })
	case OpReportBad:
		return rehearseList(m, index, data, func(c *Command) *[]Report { return &c.Reports })
	}
	return nil
}

// rehearseList divides a command into several, each with a few items of the list.
func rehearseList[T any](m *Machine, index uint64, data []byte, list func(*Command) *[]T) (rehearsals []func(host.ReadWriter)) {
	whole, err := DecodeCommand(data)
	if err != nil {
		return nil
	}
	for items := range slices.Chunk(*list(whole), rehearsalItems) {
		rehearsals = append(rehearsals, func(rw host.ReadWriter) {
			part := *whole
			*list(&part) = items
			m.rehearse(rw, index, &part)
		})
	}
	return rehearsals
}

// rehearseGarbageDone does not use rehearseList, because each part would scan the span table. That
// steps over every recent write of a span's row, and costs far more than a few lookups.
func rehearseGarbageDone(data []byte) (rehearsals []func(host.ReadWriter)) {
	c, err := DecodeCommand(data)
	if err != nil || c.Bucket.IsZero() {
		return nil
	}
	rehearsals = append(rehearsals, func(rw host.ReadWriter) {
		_ = scanSpans(rw, append([]byte{groupSpan}, c.Bucket[:]...), func(*spanState) bool { return true })
	})
	for blobs := range slices.Chunk(c.Blobs, rehearsalItems) {
		rehearsals = append(rehearsals, func(rw host.ReadWriter) {
			k := keys{prefix: spanPrefix(c.Bucket, "")}
			for _, blob := range blobs {
				_, _, _ = rw.Get(k.byID(tagGarbage, blob))
			}
		})
	}
	return rehearsals
}

func (m *Machine) rehearse(rw host.ReadWriter, index uint64, c *Command) {
	if c.Validate() != nil {
		return
	}
	t, _ := m.txns.Get().(*txn)
	if t == nil {
		t = &txn{}
	}
	t.reset(rw, index, c)
	_, _ = t.apply() // only its reads matter
	t.reset(nil, 0, nil)
	m.txns.Put(t)
}
