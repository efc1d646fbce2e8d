package rdma

import (
	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// span finds slices of the transfer memory. It compares addresses only: the memory lies outside the Go heap and never
// moves.
type memory struct {
	mem *verbs.Memory
}

func newMemory(mem *verbs.Memory) memory {
	return memory{mem}
}

// offset returns where b lies; false when not all of it is in the memory.
func (m *memory) offset(b []byte) (int, bool) {
	return verbs.OffsetIn(m.mem.Bytes(), b)
}

// register registers every slab. Relaxed ordering is safe: data is looked at after its completion only.
func (o *opened) register(mem *verbs.Memory) error {
	if mem.Len()%slabSize != 0 {
		return oerr.Errorf("rdma.register", oerr.InvalidArgument, "memory of %d bytes, expected a multiple of %d", mem.Len(), slabSize)
	}
	for at := 0; at < mem.Len(); at += slabSize {
		s, err := o.Register(mem, at, slabSize, verbs.AccessLocalWrite|verbs.AccessRemoteRead|verbs.AccessRelaxedOrdering)
		if err != nil {
			return err
		}
		o.slabs = append(o.slabs, s)
	}
	return nil
}
