package verbs

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"objstore/internal/oerr"
)

// PKeyFull is the P_Key bit that marks a full membership. The low 15 bits name the partition.
const PKeyFull uint16 = 0x8000

// ErrNoPKey reports that a port is not a member of the requested partition.
var ErrNoPKey = errors.New("no such P_Key")

// PKeysMatch reports whether two ports can communicate: they are in one partition and at least one is a full member.
func PKeysMatch(a, b uint16) bool {
	return a&^PKeyFull != 0 && a&^PKeyFull == b&^PKeyFull && (a|b)&PKeyFull != 0
}

// FindPKey returns the index and value of a partition in a port's P_Key table. It compares the low 15 bits of want; 0 accepts
// any partition. The first full membership wins. Without one, the first limited membership is returned, which reaches full
// members only. Ethernet has no partitions, so there the result is always the default key at index 0.
//
// The subnet manager may rewrite the table: call FindPKey again after EventPKeyChange. ErrNoPKey comes with the table's contents.
func (d *Device) FindPKey(port int, want uint16) (index int, value uint16, err error) {
	const op = "verbs.FindPKey"
	p, err := d.Port(port)
	if err != nil {
		return 0, 0, oerr.Wrap(op, err)
	}
	if p.LinkLayer == LinkEthernet {
		return 0, 0xffff, nil
	}
	index, value, err = SearchPKeys(p.PKeys, want, func(i int) (uint16, error) { return d.PKey(port, i) })
	if err != nil {
		return 0, 0, oerr.Errorf(op, oerr.Unavailable, "%s port %d: %w", d.info.Name, port, err)
	}
	return index, value, nil
}

// SearchPKeys applies the rule of FindPKey to a table of the given size. It reads no further than necessary, because the
// library opens a sysfs file for each entry.
func SearchPKeys(size int, want uint16, entry func(index int) (uint16, error)) (index int, value uint16, err error) {
	var others []string
	for i := range size {
		key, err := entry(i)
		switch {
		case err != nil:
			return 0, 0, err
		case key&^PKeyFull == 0: // unused entry
		case want != 0 && key&^PKeyFull != want&^PKeyFull:
			others = append(others, fmt.Sprintf("0x%04x", key))
		case key&PKeyFull != 0:
			return i, key, nil
		case value == 0:
			index, value = i, key
		}
	}
	if value != 0 {
		return index, value, nil
	}
	partition := "any partition"
	if want != 0 {
		partition = fmt.Sprintf("partition 0x%04x", want)
	}
	return 0, 0, fmt.Errorf("%w: the subnet manager has not added the port to %s (its P_Keys: %s)",
		ErrNoPKey, partition, cmp.Or(strings.Join(others, ", "), "none"))
}
