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

// registration is the memory as one device knows it: one region for each slab.
type registration struct {
	slabs  []region
	closed int // of them, from the first
}

// register registers every slab; after an error the caller closes those that are. Relaxed ordering is safe: data is looked at
// after its completion only.
func register(pd domain, mem *verbs.Memory) (r registration, err error) {
	if mem.Len()%slabSize != 0 {
		return r, oerr.Errorf("rdma.register", oerr.InvalidArgument, "memory of %d bytes, expected a multiple of %d", mem.Len(), slabSize)
	}
	for at := 0; at < mem.Len(); at += slabSize {
		s, err := pd.Register(mem, at, slabSize, verbs.AccessLocalWrite|verbs.AccessRemoteRead|verbs.AccessRelaxedOrdering)
		if err != nil {
			return r, err
		}
		r.slabs = append(r.slabs, s)
	}
	return r, nil
}

// close ends at the first error: a device that has stopped answering takes seconds for each slab. The next call goes on there.
func (r *registration) close() error {
	for ; r.closed < len(r.slabs); r.closed++ {
		if err := r.slabs[r.closed].Close(); err != nil {
			return err
		}
	}
	return nil
}
