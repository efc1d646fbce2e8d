package node

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/cmd/objstore/internal/secretfile"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/parse"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

// Files of a node beside the identity (docs/formats/identity.md).
const (
	credentialsFile = "credentials.json" // each folder: the root credential of a cluster founded here
	foundingFile    = "founding.json"    // first folder, until group 0 has what it says
	endpointsFile   = "endpoints.json"   // every folder: where this node serves, for commands that are given the folder
	seedsFile       = "seeds.json"       // each folder: where members are until group 0 says so
	replicasFile    = "replicas.json"    // each folder: replicas ever made here
	metaDir         = "meta"             // each folder: the Raft host's stores
)

const (
	joinTimeout = 30 * time.Second // one try; tried until the node is stopped
	joinBackoff = 10 * time.Second // between two tries, at most
)

// formatted are the names that may stand in a folder before its identity does.
func formatted() []string {
	return []string{"shardstore", "segments", "shards", "index", "ballast", metaDir, pki.CredentialsFile, credentialsFile,
		foundingFile, seedsFile, replicasFile, refillFile, refillFile + ".tmp", foundingFile + ".tmp", seedsFile + ".tmp", credentialsFile + ".tmp"}
}

// drive is one folder of this node.
type drive struct {
	dir string
	cluster.Identity
}

// folders are this node's data folders, locked, and who it is.
type folders struct {
	locks  []*cluster.FolderLock
	drives []drive // in the order of the numbers
	creds  *pki.Credentials
	found  *founding             // what group 0 has to be told, on a founder's first start
	seeds  map[ident.Node]string // internode addresses known before group 0 is
	root   *cluster.Command      // shown once when it was just made
	fresh  bool                  // the folders were empty
	made   []string              // folders that were not there before
}

// endpoints is endpoints.json.
type endpoints struct {
	S3    string `json:"s3"`
	Admin string `json:"admin"`
}

// founding is founding.json: the first commands of group 0.
type founding struct {
	Commands []*cluster.Command `json:"commands"`
}

// rootCredential is credentials.json.
type rootCredential struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Region    string `json:"region"`
}

// openFolders locks the folders and makes this node a member if it is none yet.
func openFolders(ctx context.Context, cfg *Config, self cluster.Node) (f *folders, err error) {
	f = &folders{seeds: map[ident.Node]string{}}
	opened := f // f itself is nil where an error is returned
	defer func() {
		if err != nil {
			opened.unmake()
			opened.close()
		}
	}()
	if err := f.lock(cfg); err != nil {
		return nil, err
	}
	found := map[string]cluster.Identity{}
	var empty []string
	for _, dir := range cfg.Dirs {
		state, id, err := cluster.CheckFolder(dir, formatted()...)
		if err != nil {
			return nil, err
		}
		if state == cluster.FolderOurs {
			found[dir] = id
		} else {
			empty = append(empty, dir)
		}
	}
	if len(found) == 0 {
		if len(cfg.Forsake) > 0 {
			return nil, fmt.Errorf("--forsake: data folder %s is empty, but must hold the surviving node's data: mount its drive", empty[0])
		}
		if cfg.Existing {
			return nil, fmt.Errorf("--existing: data folder %s is empty: mount its drive, or omit the flag if this is the first start", empty[0])
		}
		for _, dir := range empty {
			if err := unmounted(dir); err != nil {
				return nil, err
			}
		}
	}
	switch {
	case len(found) > 0 && len(empty) > 0:
		is := "is empty"
		if slices.Contains(f.made, empty[0]) {
			is = "does not exist"
		} else if entries, err := os.ReadDir(empty[0]); err == nil && len(entries) > 1 { // more than the lock
			is = "has no " + cluster.IdentityFile
		}
		return nil, fmt.Errorf("data folder %s %s, but %s belongs to a node, and an existing node never formats a folder automatically: "+
			"mount the missing drive, or start without this folder and give it to objstore admin drive replace", empty[0], is, firstKey(found))
	case len(found) > 0:
		if cfg.BootstrapExpect > 0 || cfg.Join != "" {
			cfg.Log.Warn("--bootstrap-expect and --join are ignored because the data folders already belong to a cluster; they apply only to empty folders")
		}
		err = f.member(cfg, found)
	case cfg.Join != "":
		f.fresh = true
		err = f.join(ctx, cfg, self)
	case cfg.BootstrapExpect > host.MaxMembers: // every node is a member of group 0
		return nil, fmt.Errorf("--bootstrap-expect: a cluster of %d nodes cannot form; use a number of nodes from 1 to %d", cfg.BootstrapExpect, host.MaxMembers)
	default:
		f.fresh = true
		err = f.makeCluster(cfg, self)
	}
	return f, err
}

// spreadRoot puts the root credential into every folder of a node that founded a cluster: whoever has it nowhere else must
// not lose it with the drive that it was made on. A folder that cannot be written is for others to complain about.
func (f *folders) spreadRoot() {
	var root rootCredential
	for _, from := range f.drives {
		if parse.JSONFile(filepath.Join(from.dir, credentialsFile), &root) != nil {
			continue
		}
		for _, to := range f.drives {
			if _, err := os.Stat(filepath.Join(to.dir, credentialsFile)); errors.Is(err, fs.ErrNotExist) {
				_ = writeState(to.dir, credentialsFile, root)
			}
		}
		return
	}
}

func firstKey(m map[string]cluster.Identity) string {
	first := ""
	for k := range m {
		if first == "" || k < first {
			first = k
		}
	}
	return first
}

func (f *folders) lock(cfg *Config) error {
	for _, dir := range cfg.Dirs {
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			if err := os.Mkdir(dir, 0o700); err != nil {
				return fmt.Errorf("data folder %s does not exist and cannot be created: %w", dir, err)
			}
			f.made = append(f.made, dir)
		}
	}
	if err := cluster.CheckDevices(cfg.Dirs, cfg.AllowSharedDevice); err != nil {
		return err
	}
	for _, dir := range cfg.Dirs {
		if _, _, err := cluster.CheckFolder(dir, formatted()...); oerr.Is(err, oerr.InvalidArgument) {
			return err // before the lock file is created among somebody's files
		}
		l, err := cluster.LockFolder(dir)
		if err != nil {
			return err
		}
		f.locks = append(f.locks, l)
	}
	return nil
}

// unmake removes the folders that this start made, as long as nothing but the lock is in them: the start was refused, and
// where a drive is to be mounted nothing may be left that the next start, or a replacement, would take for one.
func (f *folders) unmake() {
	for _, dir := range slices.Backward(f.made) {
		entries, err := os.ReadDir(dir)
		if err != nil || len(entries) > 1 || len(entries) == 1 && entries[0].Name() != cluster.LockFile {
			continue
		}
		_ = os.Remove(filepath.Join(dir, cluster.LockFile))
		_ = os.Remove(dir) // an empty folder that stays does no harm
	}
}

// close gives the folders up.
func (f *folders) close() {
	for _, l := range f.locks {
		_ = l.Close() // the lock goes with the process at the latest
	}
}

// member reads who this node is.
func (f *folders) member(cfg *Config, found map[string]cluster.Identity) error {
	if err := cluster.CheckIdentities(found); err != nil {
		return err
	}
	for _, dir := range cfg.Dirs {
		f.drives = append(f.drives, drive{dir, found[dir]})
	}
	f.sort()
	var errs []error
	for _, d := range f.drives {
		c, err := pki.ReadCredentials(d.dir)
		if err == nil && (c.Cluster != d.ClusterID || c.Node != d.Node) {
			err = fmt.Errorf("%s: credentials of node %d in cluster %s, expected node %d in %s", d.dir, c.Node, c.Cluster, d.Node, d.ClusterID)
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		f.creds = c
		break
	}
	if f.creds == nil {
		return errors.Join(errs...)
	}
	first := f.drives[0].dir
	var fd founding
	if err := readState(first, foundingFile, &fd); err == nil {
		f.found = &fd
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := readState(first, seedsFile, &f.seeds); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (f *folders) sort() {
	for i := range f.drives {
		for j := i; j > 0 && f.drives[j].Drive < f.drives[j-1].Drive; j-- {
			f.drives[j], f.drives[j-1] = f.drives[j-1], f.drives[j]
		}
	}
}

// makeCluster founds a cluster whose first node this is. Everything is written before the identity, which says that it is.
func (f *folders) makeCluster(cfg *Config, self cluster.Node) error {
	id := ident.New()
	ca, err := pki.NewCA(id, time.Now())
	if err != nil {
		return err
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		return err
	}
	cert, err := pki.IssueNode(ca, 1, csr, time.Now())
	if err != nil {
		return err
	}
	seal, gossip := pki.NewSealKey(), make([]byte, 32)
	rand.Read(gossip)
	if f.creds, err = pki.NewCredentials(id, 1, ca.Cert.Raw, cert, key, seal, gossip); err != nil {
		return err
	}
	caKey, err := ca.KeyDER()
	if err != nil {
		return err
	}
	sealed, err := pki.Seal(seal, id, caKey)
	if err != nil {
		return err
	}
	root := rootCredential{AccessKey: cfg.Settings.RootAccessKey, SecretKey: cfg.Settings.RootSecretKey, Region: cfg.Settings.Region()}
	if root.AccessKey == "" {
		root.AccessKey, root.SecretKey = "OBJ"+rand.Text()[:17], rand.Text()+rand.Text()[:14]
	}
	f.root = &cluster.Command{Op: cluster.OpInit, RequestID: ident.New(), ClusterID: id, Format: cluster.FormatVersion,
		Expect: max(cfg.BootstrapExpect, 1), AccessKey: root.AccessKey, Secret: root.SecretKey, CACert: ca.Cert.Raw, CAKey: sealed, GossipKey: gossip}
	node := self
	f.found = &founding{Commands: []*cluster.Command{f.root, {Op: cluster.OpRaiseFormat, RequestID: ident.New(), Format: format.Newest},
		{Op: cluster.OpAddNode, RequestID: ident.New(), Node: &node}}}
	for i, dir := range cfg.Dirs {
		d := drive{dir, cluster.Identity{Format: format.Newest, ClusterID: id, Node: 1, NodeName: cfg.Name, Drive: ident.Drive(i + 1), DriveUUID: ident.New(), Incarnation: 1}}
		f.drives = append(f.drives, d)
		f.found.Commands = append(f.found.Commands, &cluster.Command{Op: cluster.OpAddDrive, RequestID: ident.New(),
			Drive: &cluster.Drive{Node: 1, UUID: d.DriveUUID, Path: dir, Capacity: capacity(dir)}})
	}
	if err := writeState(cfg.Dirs[0], credentialsFile, root); err != nil {
		return err
	}
	if err := writeState(cfg.Dirs[0], foundingFile, f.found); err != nil {
		return err
	}
	return f.format(cfg)
}

// format writes the drives, credentials first, identity last.
func (f *folders) format(cfg *Config) error {
	for _, d := range f.drives {
		if d.Incarnation > 1 { // another node had the drive: all that was on it is to be rebuilt
			if err := writeState(d.dir, refillFile, refillNote{Drive: d.Drive, UUID: d.DriveUUID, Incarnation: d.Incarnation}); err != nil {
				return err
			}
		}
		if err := f.creds.Write(d.dir); err != nil {
			return err
		}
		if err := writeState(d.dir, seedsFile, f.seeds); err != nil {
			return err
		}
		if err := formatStore(cfg, f.creds.Cluster, d); err != nil {
			return err
		}
	}
	for i := len(f.drives) - 1; i >= 0; i-- { // the first folder last: it holds what a founder still has to do
		if err := cluster.WriteIdentity(f.drives[i].dir, f.drives[i].Identity); err != nil {
			return err
		}
	}
	return nil
}

// join asks a member to let this node in, and keeps asking while no member can.
func (f *folders) join(ctx context.Context, cfg *Config, self cluster.Node) error {
	if _, err := parse.Peer(cfg.Join); err != nil {
		return fmt.Errorf("--join: %w", err)
	}
	token, err := secretfile.ReadToken(cfg.TokenFile)
	if err != nil {
		return fmt.Errorf("--token-file: %w", err)
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		return err
	}
	req := pki.NewJoinRequest(token, csr)
	req.Name, req.S3, req.Admin, req.Internode, req.Gossip, req.StartID = self.Name, self.S3, self.Admin, self.Internode, self.Gossip, self.StartID
	for _, dir := range cfg.Dirs {
		req.Drives = append(req.Drives, pki.JoinDrive{UUID: ident.New(), Path: dir, Capacity: capacity(dir)})
	}
	req.Levels = &pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	reply, err := askToJoin(ctx, cfg, token, req)
	if err != nil {
		return err
	}
	if f.creds, err = pki.NewCredentials(reply.ClusterID, reply.Node, reply.CACert, reply.Cert, key, reply.SealKey, reply.GossipKey); err != nil {
		return err
	}
	for _, n := range reply.Nodes {
		f.seeds[n.Node] = n.Internode
	}
	for i, dir := range cfg.Dirs {
		d := drive{dir, cluster.Identity{Format: reply.Format, ClusterID: reply.ClusterID, Node: reply.Node, NodeName: cfg.Name,
			Drive: reply.Drives[i], DriveUUID: req.Drives[i].UUID, Incarnation: 1}}
		if len(reply.Incarnations) > 0 {
			d.Incarnation = reply.Incarnations[i]
		}
		f.drives = append(f.drives, d)
	}
	f.sort()
	return f.format(cfg)
}

func askToJoin(ctx context.Context, cfg *Config, token pki.Token, req *pki.JoinRequest) (*pki.JoinReply, error) {
	said, wait, method := "", time.Second, wire.MethodJoinWithLevels
	for {
		body, err := req.Encode()
		if err != nil {
			return nil, err
		}
		tctx, cancel := context.WithTimeout(ctx, joinTimeout)
		raw, err := wire.CallOnce(tctx, withPort(cfg.Join), pki.JoinConfig(token), pki.ProtoJoin, method, body)
		cancel()
		if req.Levels != nil && wire.UnknownMethod(err) { // the member runs the first release
			req.Levels, method = nil, wire.MethodJoin
			continue
		}
		if err == nil {
			return pki.DecodeJoinReply(raw, token, len(req.Drives))
		}
		if isOtherService(err) {
			return nil, fmt.Errorf("--join: %s answers with another protocol; use the member's internode port (%s unless it has --internode)", cfg.Join, defaultInternodePort)
		}
		if !worthAnotherTry(err) || refusedByPeer(err) {
			cause := oerr.StripOps(oerr.Message(err))
			if oerr.Is(err, oerr.Exists) {
				cause += "; each node needs its own --name and --internode address"
			} else if oerr.Is(err, oerr.PermissionDenied) && strings.Contains(cause, "join token") {
				cause += "; each node needs its own token from objstore cluster token"
			}
			return nil, oerr.Errorf("node.join", oerr.KindOf(err), "join %s: %s", cfg.Join, cause)
		}
		if err.Error() != said {
			said = err.Error()
			cfg.Log.Warn("join failed; retrying until it succeeds", "member", cfg.Join, "error", err)
		}
		if !pause(ctx, wait) {
			return nil, context.Cause(ctx)
		}
		wait = min(2*wait, joinBackoff)
	}
}

// isOtherService reports whether a failed join reached a server that does not speak the internode protocol.
func isOtherService(err error) bool {
	var notTLS tls.RecordHeaderError
	var alert *net.OpError // crypto/tls does not export the type of a received alert
	return errors.As(err, &notTLS) || errors.As(err, &alert) && alert.Err.Error() == "tls: no application protocol"
}

// refusedByPeer says whether somebody refused for good, however deep that is wrapped: another cluster at that address.
func refusedByPeer(err error) bool {
	for err != nil {
		var e *oerr.Error
		if !errors.As(err, &e) {
			return false
		}
		if e.Kind == oerr.PermissionDenied {
			return true
		}
		err = e.Err
	}
	return false
}
