package host

import "objstore/internal/ident"

// A replica ID holds the drive in its upper 32 bits, then 16 bits of generation and 16 bits of incarnation. The generation
// rises when a replica is recreated on the same drive, so no ID is used twice in a group.

// ReplicaIDAt returns the replica ID for a generation of a drive's incarnation. Generation 0 equals ReplicaID.
func ReplicaIDAt(d ident.Drive, i ident.Incarnation, generation uint16) uint64 {
	return ReplicaID(d, i) | uint64(generation)<<16
}

// ReplicaDrive returns the drive that holds a replica.
func ReplicaDrive(id uint64) ident.Drive { return ident.Drive(id >> 32) }

// ReplicaIncarnation returns the incarnation of the drive on which a replica was created.
func ReplicaIncarnation(id uint64) ident.Incarnation { return ident.Incarnation(uint16(id)) }

// ReplicaGeneration returns the generation in a replica ID.
func ReplicaGeneration(id uint64) uint16 { return uint16(id >> 16) }
