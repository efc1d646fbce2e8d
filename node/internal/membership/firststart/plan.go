// Package firststart turns empty data folders into a node, by founding a cluster or by joining one.
//
// It can be killed at any point. A joiner saves its request before it sends it, so the next start repeats the same
// request. Founders and joiners then save a plan of everything they will write, so the next start finishes it.
// Both files are gone before the node serves.
//
//	plan.go   the plan: saving, applying and resuming it
//	found.go  the plan of a founder
//	join.go   the saved request, and the plan of a joiner
//	ask.go    calling the member
//	self.go   recognizing the node's own address in --join
//	loopback.go  refusing a listener that other machines cannot reach
package firststart

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/config"
	"objstore/internal/oerr"
	"objstore/node/internal/storage/folder"
)

// Config describes a first start.
type Config struct {
	Self      cluster.Node // name, start ID and advertised addresses
	Dirs      []string     // absolute
	Settings  *config.Settings
	Expect    int             // for Found: the number of nodes that formation waits for
	Member    string          // for Join: a member's internode HOST:PORT; if set, Resume refuses to found a cluster
	TokenFile string          // for Join
	Listener  netip.AddrPort  // for Join: where this node's internode port is bound
	Names     *dnscache.Cache // for Join; may be nil
	NodeKey   *pki.NodeKey    // nil leaves the files in plaintext
	Log       *slog.Logger
}

// Result describes a finished first start.
type Result struct {
	Root *folder.RootCredential // nil unless a cluster was founded
}

// Founding is the content of folder.FoundingFile.
type Founding struct {
	Commands []*cluster.Command `json:"commands"`
}

// plan is the content of folder.PlanFile.
type plan struct {
	Folders     []plannedFolder        `json:"folders"`
	Credentials json.RawMessage        `json:"credentials"` // as in pki.CredentialsFile
	Seeds       folder.Seeds           `json:"seeds"`
	Founding    *Founding              `json:"founding,omitempty"`
	Root        *folder.RootCredential `json:"root,omitempty"`

	key *pki.NodeKey // seals the plan and every secret in it; may be nil
}

type plannedFolder struct {
	Dir      string           `json:"dir"`
	Identity cluster.Identity `json:"identity"`
}

func (p *plan) dirs() (dirs []string) {
	for _, f := range p.Folders {
		dirs = append(dirs, f.Dir)
	}
	return dirs
}

// Resume finishes a first start whose folders gave folder.ErrInterrupted. It locks them while it writes.
func Resume(cfg Config) (*Result, error) {
	for _, dir := range cfg.Dirs {
		if _, _, err := folder.Check(dir); err != nil {
			return nil, err
		}
		lock, err := cluster.LockFolder(dir)
		if err != nil {
			return nil, err
		}
		defer func() { _ = lock.Close() }() // the kernel drops the lock whatever Close returns
	}
	p, err := findPlan(cfg.Dirs, cfg.NodeKey)
	if err != nil {
		return nil, err
	}
	if p.Founding != nil && cfg.Member != "" {
		return nil, fmt.Errorf("--join: the data folders %v hold the interrupted creation of a new cluster: empty them to join, or repeat the command without --join to finish creating it", p.dirs())
	}
	if !sameDirs(p.dirs(), cfg.Dirs) {
		return nil, fmt.Errorf("a first start with the data folders %v was interrupted: start with exactly those folders to finish it, or empty them to begin again", p.dirs())
	}
	if err := p.checkFolders(); err != nil {
		return nil, err
	}
	cfg.Log.Info("finishing an interrupted first start", "node", p.Folders[0].Identity.Node)
	return p.apply(cfg.Settings)
}

// findPlan returns the plan from the first folder that has a readable one. A plan that was saved in plaintext is
// carried out in plaintext, and the running node seals its files.
func findPlan(dirs []string, key *pki.NodeKey) (*plan, error) {
	var errs []error
	for _, dir := range dirs {
		p := new(plan)
		sealed, err := folder.ReadSecret(dir, folder.PlanFile, p, key)
		if sealed {
			p.key = key
		}
		if err == nil {
			return p, nil
		}
		errs = append(errs, err)
	}
	if i := slices.IndexFunc(errs, func(err error) bool { return !oerr.IsCorrupt(err) && !errors.Is(err, fs.ErrNotExist) }); i >= 0 {
		return nil, fmt.Errorf("cannot read the plan of the interrupted first start; correct this and repeat the command: %w", errs[i])
	}
	return nil, fmt.Errorf("cannot finish the interrupted first start; empty the data folders to begin again: %w", errors.Join(errs...))
}

func sameDirs(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// checkFolders refuses folders that are not the ones the plan was made for.
func (p *plan) checkFolders() error {
	// Formatting begins when every folder has the plan. From then on, a folder without it is not the same drive.
	begun := slices.ContainsFunc(p.Folders, func(f plannedFolder) bool { return folder.Has(f.Dir, pki.CredentialsFile) })
	for _, f := range p.Folders {
		state, id, err := folder.Check(f.Dir)
		switch {
		case err != nil:
			return err
		case state == cluster.FolderOurs && id.DriveUUID != f.Identity.DriveUUID:
			return fmt.Errorf("data folder %s is drive %d of node %s, not the folder of the interrupted first start: mount the right drive", f.Dir, id.Drive, id.NodeName)
		case state == cluster.FolderOurs:
		case begun && !folder.Has(f.Dir, folder.PlanFile):
			return fmt.Errorf("data folder %s is empty, but the interrupted first start had written to it: mount its drive, or empty all of %v to begin again", f.Dir, p.dirs())
		default:
			if err := folder.CheckMounted(f.Dir); err != nil {
				return err
			}
		}
	}
	return nil
}

// apply saves the plan, formats the folders that have no identity yet, and removes the plan. The folders must be locked.
func (p *plan) apply(settings *config.Settings) (*Result, error) {
	creds, err := pki.DecodeCredentials(p.Credentials)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: empty the data folders to begin again", folder.PlanFile, err)
	}
	creds.SealWith(p.key)
	var all []folder.Folder
	for _, f := range p.Folders {
		all = append(all, folder.Folder{Dir: f.Dir, Identity: f.Identity})
	}
	unformatted := slices.DeleteFunc(slices.Clone(all), func(f folder.Folder) bool { return folder.Has(f.Dir, cluster.IdentityFile) })
	for _, step := range []struct { // each step is complete in all its folders before the next begins
		folders []folder.Folder
		do      func(folder.Folder) error
	}{
		{unformatted, func(f folder.Folder) error { return folder.WriteSecret(f.Dir, folder.PlanFile, p, p.key) }},
		{unformatted, func(f folder.Folder) error { return folder.RemoveState(f.Dir, folder.JoinFile) }},
		{unformatted, func(f folder.Folder) error { return f.Prepare(settings, creds, p.Seeds) }},
		{unformatted, p.writeFounding},
		{unformatted, func(f folder.Folder) error { return cluster.WriteIdentity(f.Dir, f.Identity) }},
		{all, func(f folder.Folder) error { return folder.RemoveState(f.Dir, folder.PlanFile) }},
	} {
		for _, f := range step.folders {
			if err := step.do(f); err != nil {
				return nil, fmt.Errorf("%w: correct this and repeat the command to finish the first start", err)
			}
		}
	}
	return &Result{Root: p.Root}, nil
}

// writeFounding writes a founder's files. The commands go to drive 1, where the log of group 0 begins.
func (p *plan) writeFounding(f folder.Folder) error {
	if p.Founding == nil {
		return nil
	}
	if err := folder.WriteSecret(f.Dir, folder.RootCredentialFile, p.Root, p.key); err != nil || f.Drive != 1 {
		return err
	}
	return folder.WriteSecret(f.Dir, folder.FoundingFile, p.Founding, p.key)
}
