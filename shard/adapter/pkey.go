package adapter

import "objstore/internal/verbs"

// Partitioned is a Device with P_Key tables. Every device that Library opens implements it.
type Partitioned interface {
	FindPKey(port int, want uint16) (index int, value uint16, err error)
}

var _ Partitioned = verbsDevice{}

// FindPKey works like verbs.Device.FindPKey. A device that is not Partitioned has only the default partition.
func FindPKey(d Device, port int, want uint16) (index int, value uint16, err error) {
	if p, ok := d.(Partitioned); ok {
		return p.FindPKey(port, want)
	}
	return verbs.SearchPKeys(1, want, func(int) (uint16, error) { return 0xffff, nil })
}
