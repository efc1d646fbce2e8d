package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"objstore/admin/watch"
	"objstore/cluster/pki"
	"objstore/cmd/objstore/devcluster"
	"objstore/cmd/objstore/internal/newfile"
	"objstore/internal/backup"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/keys/nodekey"
	"objstore/node"
)

type backupOptions struct {
	adminOptions
	key       string
	force     bool
	keep      int   // 0 deletes nothing
	rateBytes int64 // or autoSize
	minFree   int64 // in bytes, or autoSize
}

// autoSize is the value of a size flag that is "auto".
const autoSize = -1

func sizeOrAuto(text string) (int64, error) {
	if strings.EqualFold(parse.Trim(text), "auto") {
		return autoSize, nil
	}
	return parse.Size(text)
}

func newAdminBackup(e env) *cobra.Command {
	o := &backupOptions{}
	c := &cobra.Command{
		Use:   "backup FILE|FOLDER --key-file KEYFILE",
		Short: "save the cluster's metadata and keys to an encrypted file",
		Long: help(`
Write all metadata and the cluster's keys to FILE, for objstore recover. The cluster stays online. The file holds no shards, and
does not keep the cluster from deleting any.

The node encrypts the backup to the key's public half, so a scheduled backup needs only the .pub file. With the secret key,
this command also checks that the backup decrypts. FILE appears only when it is complete and verified.

In an existing FOLDER, the file is named objstore-TIME.backup. Once it is on stable storage, --keep deletes this cluster's
oldest backups with such names. If the new one lacks room, --keep deletes them first, but never the newest good one.
It touches no other file.

objstore admin info warns after a failed backup, and while fewer backups fit than --keep asks for.`,
			"0  the backup is complete and on stable storage",
			"1  no backup was saved, or an old backup could not be deleted", "2  invalid flags, key or credentials, or FILE exists"),
		Example: `  objstore admin backup keygen backup.key
  objstore admin backup monday.backup --key-file backup.key.pub
  objstore admin backup /var/backups/objstore --key-file backup.key.pub --keep 48`,
		Args: oneArgument("the file or folder to write to"),
		RunE: func(c *cobra.Command, args []string) error { return runBackup(c.Context(), e, o, args[0]) },
	}
	o.register(c)
	parse.Var(c.Flags(), &o.key, "key-file", "", parse.Path, "public or secret key `file` from objstore admin backup keygen")
	parse.BoolVar(c.Flags(), &o.force, "force", false, "replace FILE if it is a backup of the same cluster")
	parse.Var(c.Flags(), &o.keep, "keep", "", parse.IntIn(1, math.MaxInt32), "`number` of backups to keep in FOLDER (default: all)")
	parse.Var(c.Flags(), &o.rateBytes, "rate", "auto", sizeOrAuto,
		"read at most this `size` of metadata per second; 0 is no limit, and auto starts at 32MiB and rises with the backup's size")
	parse.Var(c.Flags(), &o.minFree, "min-free", "auto", sizeOrAuto,
		"leave this `size` free in the file system; auto is a tenth of it, but at most 4GiB")
	c.AddCommand(newBackupKeygen(e), newBackupVerify(e), newBackupImport(e))
	return c
}

// clusterOfBackup returns the cluster whose backup is at path, or zero if there is no file or it is too damaged to restore.
// A slip of the hand must overwrite neither the key nor the last backup of a cluster that has been created anew.
func clusterOfBackup(path string) (ident.ID, error) {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() {
		return ident.ID{}, nil //nolint:nilerr // newfile.Write decides
	}
	f, err := os.Open(path)
	if err != nil {
		return ident.ID{}, err
	}
	defer f.Close() //nolint:errcheck // only read
	switch header, err := backup.ReadHeader(f); {
	case errors.Is(err, backup.ErrNotBackup):
		return ident.ID{}, fmt.Errorf("%s is not a backup", path)
	case err == nil, errors.Is(err, backup.ErrDamaged), errors.Is(err, backup.ErrTruncated):
		return header.Cluster, nil
	default:
		return ident.ID{}, fmt.Errorf("%s: %w", path, err)
	}
}

func newBackupKeygen(e env) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "keygen KEYFILE",
		Short: "create a key for backups",
		Long: help(`
Write a new secret key to KEYFILE and its public half to KEYFILE.pub. Keep KEYFILE outside the cluster: no backup can be
restored without it. An existing file is never overwritten.`,
			"0  both files were written", "1  a file could not be written", "2  invalid arguments, or a file exists"),
		Example: `  objstore admin backup keygen backup.key`,
		Args:    oneArgument("the key file to write"),
		RunE:    func(_ *cobra.Command, args []string) error { return runBackupKeygen(e, asJSON, args[0]) },
	}
	parse.BoolVar(c.Flags(), &asJSON, "json", false, "print JSON")
	return c
}

func runBackupKeygen(e env, asJSON bool, name string) error {
	path, err := outputPath(name)
	if err != nil {
		return usage(fmt.Errorf("KEYFILE: %w", err))
	}
	key, secret, err := backup.GenerateKey()
	if err != nil {
		return err
	}
	write := func(path, text string) error {
		return newfile.Write(path, false, func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		})
	}
	if err = write(path, secret); err == nil {
		if err = write(path+".pub", key.Public().String()+"\n"); err != nil {
			err = errors.Join(err, os.Remove(path))
		}
	}
	switch {
	case errors.Is(err, fs.ErrExist):
		return usage(fmt.Errorf("%w; older backups may need it, so choose another name", err))
	case err != nil:
		return err
	case asJSON:
		return writeJSON(e.out, map[string]string{"key_id": key.Public().ID(), "secret_key_file": path, "public_key_file": path + ".pub"})
	}
	_, err = fmt.Fprintf(e.out, "Created backup key %s.\n%s restores backups. Keep it secret, and outside the cluster.\n%[2]s.pub is enough to take backups.\n", key.Public().ID(), path)
	return err
}

type backupVerifyOptions struct {
	key, dir string
	json     bool
}

func newBackupVerify(e env) *cobra.Command {
	o := &backupVerifyOptions{}
	c := &cobra.Command{
		Use:   "verify FILE",
		Short: "check a backup file without a running cluster",
		Long: help(`
Read the whole file, and check that it is complete, undamaged and signed by the CA that it names. With --key-file, also decrypt it
and check its rows. With --dir, also check that this CA is the cluster's, as objstore recover does.`,
			"0  the backup passed the checks", "1  the backup was refused, or could not be read", "2  invalid flags, key or folder"),
		Example: `  objstore admin backup verify monday.backup --key-file backup.key --dir /mnt/drive1`,
		Args:    oneArgument("the backup file"),
		RunE:    func(c *cobra.Command, args []string) error { return runBackupVerify(c.Context(), e, o, args[0]) },
	}
	parse.Var(c.Flags(), &o.key, "key-file", "", parse.Path, "secret key `file`")
	parse.Var(c.Flags(), &o.dir, "dir", "", parse.Path, "a data `folder` of the cluster, or the folder of a running dev cluster")
	parse.BoolVar(c.Flags(), &o.json, "json", false, "print JSON")
	return c
}

func runBackupVerify(ctx context.Context, e env, o *backupVerifyOptions, name string) error {
	path, err := parse.Path(name)
	if err != nil {
		return usage(fmt.Errorf("FILE: %w", err))
	}
	var opts backup.VerifyOptions
	if o.key != "" {
		if opts.Key, err = backup.ReadKey(o.key); err != nil {
			return usage(fmt.Errorf("--key-file: %w", err))
		}
	}
	if o.dir != "" {
		dir := o.dir
		if dev, err := devcluster.ReadState(dir); err == nil && len(dev.Nodes) > 0 && len(dev.Nodes[0].Data) > 0 {
			dir = dev.Nodes[0].Data[0]
		}
		key, err := nodekey.Of(filepath.Join(dir, pki.CredentialsFile))
		if err != nil {
			return usage(fmt.Errorf("--dir: %w", err))
		}
		credentials, err := pki.OpenCredentials(dir, key)
		if err != nil {
			return usage(fmt.Errorf("--dir: %s; use a node's data folder", oerr.StripOps(oerr.Message(err))))
		}
		opts.Origin = new(node.BackupOrigin(credentials))
	}
	var summary *backup.Summary
	err = readBackupFile(ctx, e, o.json, path, func(f *os.File, progress func(backup.Progress)) (err error) {
		opts.Progress = progress
		summary, err = backup.Verify(f, opts)
		return err
	})
	if err != nil {
		return err
	}
	result := describeBackup("Verified", path, summary)
	result.ClusterChecked = opts.Origin != nil
	return show(e.out, o.json, writeBackupResult, result)
}

// readBackupFile opens a file for read, shows its progress, and interrupts it when ctx ends.
func readBackupFile(ctx context.Context, e env, quiet bool, path string, read func(*os.File, func(backup.Progress)) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	defer context.AfterFunc(ctx, func() { _ = f.Close() })()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	meter := watch.NewDisplay(e.err, e.get("TERM"), quiet).Meter()
	err = read(f, func(p backup.Progress) { meter.Bytes(float64(p.Bytes)/float64(max(info.Size(), 1)), p.Bytes) })
	meter.Close()
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// backupResult describes a backup that has been read to its end.
type backupResult struct {
	verb           string
	File           string                `json:"file"`
	Bytes          int64                 `json:"bytes"`
	ClusterID      string                `json:"cluster_id"`
	CAFingerprint  string                `json:"ca_fingerprint"`
	Format         uint32                `json:"format"`
	Time           time.Time             `json:"time"`
	KeyID          string                `json:"key_id"`
	ClusterChecked bool                  `json:"cluster_checked"` // the CA was compared with a data folder's
	Decrypted      bool                  `json:"decrypted"`
	Groups         []backup.GroupSummary `json:"groups,omitempty"` // only if it was decrypted
	MasterKeys     []string              `json:"master_keys,omitempty"`
	Removed        []string              `json:"removed,omitempty"` // by --keep
}

func describeBackup(verb, path string, s *backup.Summary) *backupResult {
	h := &s.Header
	return &backupResult{verb: verb, File: path, Bytes: s.Bytes, ClusterID: h.Cluster.String(), CAFingerprint: h.Fingerprint(), Format: h.Format,
		Time: h.Time, KeyID: h.KeyID, Decrypted: s.Snapshots != nil, Groups: s.Snapshots, MasterKeys: h.MasterKeys}
}

// writeBackupResult prints the result for people.
func writeBackupResult(w io.Writer, r *backupResult) error {
	content, signer := "complete, signed and encrypted", ""
	if r.verb == "Verified" { // the checks that this command could add
		content += "; add --key-file to check its rows too"
		signer = "; add --dir to check that it is your cluster's"
	}
	if r.Decrypted {
		var rows uint64
		for _, g := range r.Groups {
			rows += g.Rows
		}
		content = fmt.Sprintf("%d rows in %d groups", rows, len(r.Groups))
	}
	if r.ClusterChecked {
		signer = ", matches the data folder"
	}
	_, err := fmt.Fprintf(w, "%s %s (%s).\nTaken    %s\nCluster  %s, format level %d\nCA       %s%s\nKey      %.16s\nContent  %s\n",
		r.verb, r.File, humanize.IBytes(uint64(r.Bytes)), r.Time.UTC().Format(time.RFC3339), r.ClusterID, r.Format, r.CAFingerprint, signer, r.KeyID, content)
	if err == nil && len(r.MasterKeys) > 0 {
		_, err = fmt.Fprintf(w, "Encrypted objects also need these master keys, which are not in the backup: %s\n",
			terminal.Quote(strings.Join(r.MasterKeys, ", ")))
	}
	for _, path := range r.Removed {
		if err == nil {
			_, err = fmt.Fprintf(w, "Removed  %s\n", path)
		}
	}
	return err
}
