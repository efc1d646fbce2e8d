// Package folder reads, locks and formats a node's data folders, and stores the small state files in them
// (docs/formats/identity.md). It opens no store and starts no goroutine that outlives a call, unless a drive hangs.
package folder

import (
	"fmt"

	"golang.org/x/sys/unix"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/machine"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/repair"
	"objstore/shard/store"
)

// Names in a data folder, besides the identity and the shard store.
const (
	RootCredentialFile = "credentials.json"  // the root credential of a cluster that this node founded
	FoundingFile       = "founding.json"     // the first commands of group 0, until they are applied
	JoinFile           = "join.json"         // the join request, until its answer is in PlanFile
	PlanFile           = "plan.json"         // what a first start writes to the folders, until all have their identity
	EndpointsFile      = "endpoints.json"    // the node's URLs, for commands that are given the folder
	SeedsFile          = "seeds.json"        // the members' addresses, for a node that cannot read group 0
	ReplicasFile       = "replicas.json"     // the metadata replicas that were ever created on the drive
	FencedFile         = "fenced.json"       // the node's drives that failed a metadata write, for releases up to 0.3
	FailuresFile       = "failures.json"     // the node's drives that failed a write
	ReturnsFile        = "returns.json"      // the last failure from which this drive has returned
	RefillFile         = "refill.json"       // the progress of an unfinished inventory
	StartsFile         = "starts.json"       // the last starts of the node in which the drive took part
	ClaimsFile         = "claims.json"       // the newest start of this node, and of each other one
	ReplacementsFile   = "replacements.json" // added and replacement folders that the command line does not name
	AddedFile          = "added.json"        // the identity of a drive that was added to a running node, without its number
	RemovedFile        = "removed.json"      // the cluster has removed the node
	MetaDir            = "meta"              // the Raft host's stores
)

// Folder is a formatted data folder.
type Folder struct {
	Dir string
	cluster.Identity
}

// Refill is the content of RefillFile.
type Refill struct {
	Drive       ident.Drive       `json:"drive"`
	UUID        ident.ID          `json:"uuid"`
	Incarnation ident.Incarnation `json:"incarnation"`
	From        repair.Place      `json:"from"` // where the inventory resumes
	// Precaution means that the drive is not known to lack shards.
	Precaution bool `json:"precaution,omitempty"`
	// Verify means that each shard is read in full, past the page cache.
	Verify bool `json:"verify,omitempty"`
}

// RootCredential is the content of RootCredentialFile.
type RootCredential struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Region    string `json:"region"`
}

// Endpoints is the content of EndpointsFile.
type Endpoints struct {
	S3    string `json:"s3"`
	Admin string `json:"admin"`

	CertFile   string `json:"cert_file,omitempty"`   // the absolute path of --tls-cert
	CertSHA256 string `json:"cert_sha256,omitempty"` // the fingerprint of the certificate in use
}

// Seeds is the content of SeedsFile: the internode address of each member.
type Seeds map[ident.Node]string

// SeedsOf returns the addresses of the members in v other than self.
func SeedsOf(v *cluster.View, self ident.Node) Seeds {
	seeds := Seeds{}
	for id, n := range v.Nodes {
		if id != self && !n.Removed && !v.Excluded(id) {
			seeds[id] = n.Internode
		}
	}
	return seeds
}

// Check is cluster.CheckFolder. A folder whose formatting was interrupted counts as empty.
func Check(dir string) (cluster.FolderState, cluster.Identity, error) {
	names := []string{"segments", "shards", "index", "ballast", MetaDir, ReplicasFile}
	for _, name := range []string{"shardstore", pki.CredentialsFile, RootCredentialFile, FoundingFile, JoinFile, PlanFile, SeedsFile, RefillFile, AddedFile} {
		names = append(names, name, name+".tmp")
	}
	return cluster.CheckFolder(dir, names...)
}

// CheckMounted refuses an empty folder whose drive is listed in /etc/fstab but is not mounted.
func CheckMounted(dir string) error {
	if at := machine.MissingMount(dir); at != "" {
		return fmt.Errorf("data folder %s is empty, and the drive that /etc/fstab lists for %s is not mounted: mount it, then try again", dir, at)
	}
	return nil
}

// Capacity returns the size in bytes of the file system under dir, or 0 if it is unknown.
func Capacity(dir string) uint64 {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0
	}
	return st.Blocks * uint64(st.Bsize)
}

// StoreConfig returns the folder's configuration for the shard store.
func (f Folder) StoreConfig(s *config.Settings) store.DriveConfig {
	return store.DriveConfig{ID: f.Drive, Incarnation: f.Incarnation, UUID: f.DriveUUID, Path: f.Dir,
		Reserve: s.DriveReserveBytes, Ballast: s.DriveBallastBytes, SegmentSize: s.DriveSegmentBytes, DirectIO: s.DirectIO}
}

// NewRefill returns the note for an inventory of the whole drive.
func (f Folder) NewRefill() Refill {
	return Refill{Drive: f.Drive, UUID: f.DriveUUID, Incarnation: f.Incarnation}
}

// Prepare writes everything that a new folder needs except the identity, which the caller writes last.
func (f Folder) Prepare(s *config.Settings, creds *pki.Credentials, seeds Seeds) error {
	if f.Incarnation > 1 { // the shards of the previous incarnation must be rebuilt
		if err := WriteState(f.Dir, RefillFile, f.NewRefill()); err != nil {
			return err
		}
	}
	if err := creds.Write(f.Dir); err != nil {
		return err
	}
	return f.FormatStore(s, seeds)
}

// FormatStore is the part of Prepare that follows the credentials.
func (f Folder) FormatStore(s *config.Settings, seeds Seeds) error {
	if err := WriteState(f.Dir, SeedsFile, seeds); err != nil {
		return err
	}
	if err := store.Format(nil, f.ClusterID, f.StoreConfig(s)); err != nil {
		return fmt.Errorf("data folder %s: %w", f.Dir, err)
	}
	return nil
}
