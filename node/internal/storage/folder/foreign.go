package folder

import (
	"errors"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// owner is the node that a drive belongs to.
type owner struct {
	cluster ident.ID
	node    ident.Node
}

func (f Folder) owner() owner { return owner{f.ClusterID, f.Node} }

// rejectForeign sets aside the drives of other nodes, so that a drive in the wrong bay costs no
// more than a missing one. Such an entry loses its identity, so nothing reads its state files.
//
// The node is the one with this name, or else the one with the most folders. After a tie, all
// entries stay, and cluster.CheckIdentities refuses them.
func (s *Set) rejectForeign(name string) {
	members := s.Members()
	if slices.ContainsFunc(members, func(f Folder) bool { return f.NodeName == name }) {
		members = slices.DeleteFunc(members, func(f Folder) bool { return f.NodeName != name })
	}
	counts := map[owner]int{}
	var self owner
	most, tie := 0, false
	for _, f := range members {
		counts[f.owner()]++
		if n := counts[f.owner()]; n >= most {
			self = f.owner()
			tie = n == most
			most = n
		}
	}
	if tie {
		return
	}
	for i := range s.Entries {
		// A folder that a running node has locked is a mistake on the command line.
		if e := &s.Entries[i]; e.Drive != 0 && e.owner() != self && !oerr.Is(e.Err, oerr.Busy) {
			e.Release()
			*e = Entry{Dir: e.Dir, Err: e.ForeignError(), foreign: true}
		}
	}
}

// Foreign returns the faults of the folders that hold another node's drive.
func (s *Set) Foreign() error {
	var errs []error
	for _, e := range s.Entries {
		if e.foreign {
			errs = append(errs, e.Err)
		}
	}
	return errors.Join(errs...)
}

// ForeignError returns the fault of the folder for a node that it does not belong to.
func (f Folder) ForeignError() error {
	return oerr.Errorf("folder.owner", oerr.InvalidArgument, "data folder %s belongs to node %d (%s) of cluster %s: mount the right drive",
		f.Dir, f.Node, f.NodeName, f.ClusterID)
}
