// Package bucketid is how a bucket describes itself to another cluster's replication.
//
// A name and an address do not identify a bucket: it can be deleted and created again, or be restored
// from a backup. Replication must then compare all keys. It must also recognize the copies that came
// from its destination, so that it does not bring back what a user has deleted there.
package bucketid

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"strconv"

	"objstore/internal/ident"
)

// Header asks for an Identity in a HeadBucket request, and holds it in the response.
const Header = "X-Amz-Objstore-Bucket-Identity"

const idBytes = 8

// Identity describes a bucket. It is zero for a store that does not answer.
type Identity struct {
	ID          string // from Of
	CreatedMS   int64
	RecoveredMS int64  // when its cluster's last disaster recovery began, or 0
	Destination string // the Generation of the bucket that it replicates to, if known
}

// Owner names a bucket as the source of copies.
func Owner(cluster ident.ID, group ident.Group, bucket ident.ID) string {
	return fmt.Sprintf("%s-%d-%s", cluster, group, bucket)
}

// Of returns the ID of an Owner. The stamps of its copies hold the start of it.
func Of(owner string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", []string{owner}))
	return hex.EncodeToString(sum[:idBytes])
}

// Generation starts with the ID, and changes whenever the bucket may have lost its objects.
func (i Identity) Generation() string { return fmt.Sprintf("%s.%d", i.ID, i.RecoveredMS) }

// String returns the value of Header.
func (i Identity) String() string {
	return url.Values{"id": {i.ID}, "created": {strconv.FormatInt(i.CreatedMS, 10)},
		"recovered": {strconv.FormatInt(i.RecoveredMS, 10)}, "destination": {i.Destination}}.Encode()
}

// Parse reads what String wrote, and ignores other fields. It returns zero for any other text.
func Parse(text string) Identity {
	fields, badQuery := url.ParseQuery(text)
	id, badID := hex.DecodeString(fields.Get("id"))
	created, badCreated := strconv.ParseInt(fields.Get("created"), 10, 64)
	recovered, badRecovered := strconv.ParseInt(fields.Get("recovered"), 10, 64)
	if badQuery != nil || badID != nil || badCreated != nil || badRecovered != nil || len(id) != idBytes {
		return Identity{}
	}
	return Identity{fields.Get("id"), created, recovered, fields.Get("destination")}
}
