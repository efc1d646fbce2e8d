package minioiam

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
)

// A key of an imported user that the archive lacks was either revoked in MinIO or added here. The
// first kind must be disabled, and the second must keep working. A key has no field for a mark, so
// an import lists digests of its keys in the Id of policies that are attached to nobody. A key is
// listed before it is created, and stays in the same list, so an interrupted import forgets none.

const maxListedKeys = 1000 // of one list, at 13 bytes each

func (v *inventory) keyListName(i int) string { return fmt.Sprintf("%s-keys-%d", v.marker, i+1) }

func (v *inventory) readKeyLists() {
	for i := 0; ; i++ {
		p, exists := v.policies[v.keyListName(i)]
		if !exists {
			return
		}
		doc, _ := decode([]byte(p.Document)) // without its list, a key counts as added here
		v.keyLists = append(v.keyLists, strings.Fields(doc.ID))
		for _, d := range v.keyLists[i] {
			v.listed[d] = true
		}
	}
}

func (v *inventory) ownsKey(accessKey string) bool { return v.listed[digest(accessKey)] }

// putKeyLists adds the planned keys, and drops those that are neither planned nor here.
func (a *applier) putKeyLists(ctx context.Context) {
	needed := map[string]bool{}
	for key := range a.have.keys {
		needed[digest(key)] = true
	}
	var added []string
	for _, name := range sortedKeys(a.users) {
		for _, k := range a.users[name].keys {
			needed[digest(k.AccessKey)] = true
			if !a.have.ownsKey(k.AccessKey) {
				added = append(added, digest(k.AccessKey))
			}
		}
	}
	for i := 0; i < len(a.have.keyLists) || len(added) > 0; i++ {
		var old []string
		if i < len(a.have.keyLists) {
			old = a.have.keyLists[i]
		}
		list := filter(old, func(d string) bool { return needed[d] })
		n := min(len(added), max(0, maxListedKeys-len(list)))
		list, added = append(list, added[:n]...), added[n:]
		if slices.Equal(list, old) {
			continue
		}
		name := a.have.keyListName(i)
		a.change(subject("policy", name), func() error {
			return a.client.PutPolicy(ctx, name, encode(strings.Join(list, " "), noRights))
		})
	}
}

// noteUnlistedKey reports a key that the archive lacks, and no import is known to have made.
func (a *applier) noteUnlistedKey(k admin.Key) {
	a.skip(subject("access key", k.AccessKey), "it is not in the archive, and is kept, because it may have been added here; "+
		"if MinIO has revoked it, disable it with 'objstore admin key disable'")
}
