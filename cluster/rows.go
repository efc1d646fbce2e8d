package cluster

import (
	"encoding/binary"
	"encoding/json"
	"fmt"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// Group 0's rows: one letter, then the number (big-endian) or the name. Values are JSON, but the mark's.
// docs/formats/cluster.md has the table.
const (
	rowMark    = 'a' // index and chain of the last entry applied
	rowHeader  = 'c'
	rowSecret  = 'e'
	rowNode    = 'n'
	rowDrive   = 'd'
	rowPG      = 'p'
	rowGroup   = 'g'
	rowBucket  = 'b'
	rowKey     = 'k'
	rowSetting = 's'
	rowToken   = 't'
	rowDedup   = 'q'
	rowRetired = 'x'

	rowRecovery = 'r' // written only by objstore recover, at format level 2

	// From format level 2 on.
	rowUser      = 'u'
	rowUserGroup = 'm'
	rowPolicy    = 'y'
	rowAccess    = 'w'

	// From format level 3 on.
	rowProvider  = 'i'
	rowRole      = 'o'
	rowMasterKey = 'v'

	// From format level 4 on.
	rowRotation    = 'z'
	rowRetirements = 'f'
	rowTarget      = 'h'
)

const (
	keyMark   = string(rune(rowMark))
	keyHeader = string(rune(rowHeader))
	keySecret = string(rune(rowSecret))

	keyRecovery = string(rune(rowRecovery))
	keyRotation = string(rune(rowRotation))

	keyRetirements = string(rune(rowRetirements))
)

// change is one row to write; a nil value deletes it.
type change struct {
	key   string
	value []byte
}

// secretRow is how secrets stand in group 0's rows, the only place where they are spelled out.
type secretRow struct {
	CACert    []byte `json:"ca_cert"`
	CAKey     []byte `json:"ca_key"`
	GossipKey []byte `json:"gossip_key"`
}

type credentialRow struct {
	AccessKey string `json:"access_key"`
	Secret    string `json:"secret"`
	Root      bool   `json:"root"`
	Disabled  bool   `json:"disabled"`

	// From format level 2 on.
	User       string   `json:"user,omitempty"`
	Sealed     Bytes    `json:"sealed,omitempty"`
	Created    int64    `json:"created,omitempty"`
	Expires    int64    `json:"expires,omitempty"`
	Generation ident.ID `json:"generation,omitzero"`

	// From format level 4 on.
	CreatedUnder uint32 `json:"created_under,omitempty"`
	SealedUnder  uint32 `json:"sealed_under,omitempty"`
}

func numKey(row byte, n uint32) string {
	return string(binary.BigEndian.AppendUint32([]byte{row}, n))
}

func seqKey(row byte, n uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{row}, n))
}

func textKey(row byte, name string) string { return string(rune(row)) + name }

func (s *State) put(key string, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("cluster: row %q of type %T does not encode: %v", key, v, err)) // all row types are plain data
	}
	s.changes = append(s.changes, change{key, b})
}

func (s *State) del(key string) { s.changes = append(s.changes, change{key, nil}) }

// takeChanges returns the rows changed since it was last called, in the order of the changes.
func (s *State) takeChanges() []change {
	c := s.changes
	s.changes = nil
	return c
}

// mark says which entry the rows reflect. chain is a running hash over all entries, so that a cache of other rows with
// the same index is noticed.
type mark struct{ index, chain uint64 }

func (m mark) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 16), m.index)
	return binary.BigEndian.AppendUint64(b, m.chain)
}

func readMark(r host.Reader) (mark, error) {
	b, ok, err := r.Get([]byte(keyMark))
	if err != nil || !ok {
		return mark{}, err
	}
	if len(b) != 16 {
		return mark{}, oerr.Errorf("cluster.load", oerr.Corrupt, "mark row: read %d bytes, expected 16", len(b))
	}
	return mark{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, nil
}

// loadState reads all rows.
func loadState(r host.Reader) (*State, mark, error) {
	m, err := readMark(r)
	if err != nil {
		return nil, mark{}, err
	}
	if err := checkRowFormat(r); err != nil {
		return nil, mark{}, err
	}
	s := NewState()
	it, err := r.Iter(nil, nil)
	if err != nil {
		return nil, mark{}, err
	}
	for it.Next() {
		if err := s.loadRow(it.Key(), it.Value()); err != nil {
			it.Close()
			return nil, mark{}, err
		}
	}
	if err := it.Close(); err != nil {
		return nil, mark{}, err
	}
	for i := range s.view.PGs {
		if s.view.PGs[i].ID != ident.PG(i) {
			return nil, mark{}, oerr.Errorf("cluster.load", oerr.Corrupt, "placement group %d has no row", i)
		}
	}
	s.view.Index = m.index
	s.changes = nil
	return s, m, nil
}

// checkRowFormat refuses rows of a newer format level, before any of them can be mistaken for damage.
func checkRowFormat(r host.Reader) error {
	value, _, err := r.Get([]byte(keyHeader))
	if err != nil {
		return err
	}
	if level := formatOf(value); level > format.Newest {
		return newerFormat("cluster.load", "the cluster", level)
	}
	return nil
}

// formatOf returns the format field of a JSON object, whatever else it holds; 0 if there is none.
func formatOf(data []byte) uint32 {
	var v struct {
		Format uint32 `json:"format"`
	}
	if json.Unmarshal(data, &v) != nil {
		return 0
	}
	return v.Format
}

// loadRow puts one row into the state through the same functions that apply uses; what they record is dropped.
func (s *State) loadRow(key, value []byte) error {
	s.changes = s.changes[:0]
	if len(key) == 0 {
		return oerr.Errorf("cluster.load", oerr.Corrupt, "row with an empty key")
	}
	var err error
	switch key[0] {
	case rowMark:
	case rowHeader:
		err = loadInto(value, func(h *header) { s.setHead(*h) })
	case rowSecret:
		err = loadInto(value, func(r *secretRow) { s.secret = *r })
	case rowNode:
		err = loadInto(value, s.putNode)
	case rowDrive:
		err = loadInto(value, s.putDrive)
	case rowPG:
		err = loadInto(value, func(p *PG) {
			if p.ID < MaxTablePGs {
				s.putPG(*p)
			}
		})
	case rowGroup:
		err = loadInto(value, s.putGroup)
	case rowBucket:
		err = loadInto(value, s.putBucket)
	case rowKey:
		err = loadInto(value, func(c *credentialRow) { s.putCredential(*c) })
	case rowSetting:
		err = loadInto(value, func(v *string) { s.view.Setting[string(key[1:])] = *v })
	case rowToken:
		err = loadInto(value, func(t *tokenRow) { s.tokens[t.Hash] = *t })
	case rowRecovery:
		err = loadInto(value, s.putRecovery)
	case rowUser:
		err = loadInto(value, s.putUser)
	case rowUserGroup:
		err = loadInto(value, s.putUserGroup)
	case rowPolicy:
		err = loadInto(value, s.putPolicy)
	case rowAccess:
		err = loadInto(value, s.putAccess)
	case rowProvider:
		err = loadInto(value, s.putProvider)
	case rowRole:
		err = loadInto(value, s.putRole)
	case rowMasterKey:
		err = loadInto(value, s.putMasterKey)
	case rowTarget:
		err = loadInto(value, s.putTarget)
	case rowRotation:
		err = loadInto(value, s.putRotation)
	case rowRetirements:
		err = loadInto(value, func(all *[]Retirement) { s.putRetirements(*all) })
	case rowDedup, rowRetired:
		err = s.loadWindowRow(key, value)
	default:
		err = fmt.Errorf("unknown kind of row")
	}
	if oerr.Is(err, oerr.NotImplemented) {
		return oerr.Errorf("cluster.load", oerr.NotImplemented, "row %q: %w", key, err)
	}
	if err != nil {
		return oerr.Errorf("cluster.load", oerr.Corrupt, "row %q: %w", key, err)
	}
	return nil
}

func (s *State) loadWindowRow(key, value []byte) error {
	if len(key) != 9 {
		return fmt.Errorf("read a key of %d bytes, expected 9", len(key))
	}
	seq := binary.BigEndian.Uint64(key[1:])
	if key[0] == rowDedup {
		return loadInto(value, func(r *dedupRow) { s.dedup.add(seq, *r) })
	}
	return loadInto(value, func(id *ident.ID) { s.retired.add(seq, *id) })
}

// loadInto decodes a row strictly: an unknown field would be dropped when the row is next written.
func loadInto[T any](value []byte, use func(*T)) error {
	v := new(T)
	if err := decodeStrict(value, len(value), v); err != nil {
		if json.Unmarshal(value, new(T)) == nil {
			return oerr.Errorf("cluster.decode", oerr.NotImplemented, "%w: run the newer objstore", err)
		}
		return err
	}
	use(v)
	return nil
}

func (s *State) putCredential(c credentialRow) {
	s.own(partKeys)
	s.view.Keys[c.AccessKey] = &Credential{AccessKey: c.AccessKey, Secret: SecretString(c.Secret), Root: c.Root, Disabled: c.Disabled,
		User: c.User, Sealed: c.Sealed, Created: c.Created, Expires: c.Expires, Generation: c.Generation,
		CreatedUnder: c.CreatedUnder, SealedUnder: c.SealedUnder}
	s.put(textKey(rowKey, c.AccessKey), c)
}
