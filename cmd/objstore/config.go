package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/internal/envfile"
	"objstore/internal/base/machine"
	"objstore/internal/base/parse"
	"objstore/internal/config"
)

// configOptions are the flags of objstore config.
type configOptions struct {
	json    bool
	service bool
	drives  int
}

func newConfig(e env) *cobra.Command {
	o := &configOptions{}
	c := &cobra.Command{
		Use:   "config",
		Short: "check and show the settings in this environment",
		Long: help(`
Show each setting's value in the current environment, its default and the accepted values. A star marks values that
differ from the default. Values are shown as objstore understood them: 1MB is 1000000. Secrets are hidden.
Every file that a setting names is checked with your rights.

Before you restart a node, run this as root with --service. It then reads the service's environment file
(OBJSTORE_ENV_FILE, or `+envfile.Default+`), and names each line that would have no effect. As the owner of the data
folders, it makes the server's own checks of the flags, settings, key files, addresses, RDMA ports and folders. It changes
nothing, and does not see the unit's drop-ins or limits.

Values marked (derived) come from this machine and this shell's limits, for a node with --drives data folders. A service
may have other limits: objstore admin config shows the values of a running node.`,
			"0  success", "2  a setting is unknown or invalid, or its file is unusable; with --service, the node would not start as intended"),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.service {
				return runServiceConfig(c.Context(), e, o, c.Flags().Changed("drives"))
			}
			return runConfig(c.Context(), e, o)
		},
	}
	parse.BoolVar(c.Flags(), &o.json, "json", false, "print JSON")
	parse.BoolVar(c.Flags(), &o.service, "service", false, "check the service's settings instead of this shell's")
	parse.IntVar(c.Flags(), &o.drives, "drives", 1, "derive sizes for a node with `N` data folders")
	return c
}

func runConfig(_ context.Context, e env, o *configOptions) error {
	if o.drives < 1 || o.drives > maxFolders {
		return usage(fmt.Errorf("--drives: %d is out of range: use 1 to %d", o.drives, maxFolders))
	}
	s, err := nodeSettings(e, o.drives)
	if err != nil {
		return err
	}
	if err := checkFiles(e, s); err != nil {
		return usage(err)
	}
	for _, warning := range s.Warnings() {
		fmt.Fprintln(e.err, "warning:", warning)
	}
	if path := first(e.get("OBJSTORE_ENV_FILE"), e.envFile); e.get("OBJSTORE_DIRS") == "" { // the file is not loaded
		if file, err := envfile.Read(path); err == nil && len(file.Dirs()) > 0 {
			fmt.Fprintf(e.err, "note: these are this shell's settings; to check %s, add --service\n", path)
		}
	}
	if o.json {
		return s.WriteJSON(e.out)
	}
	return s.WriteTable(e.out)
}

// runServiceConfig repeats the command as the service. Root itself could read a key file that the service cannot.
func runServiceConfig(ctx context.Context, e env, o *configOptions, drivesGiven bool) error {
	if err := e.refuseEmpty("OBJSTORE_ENV_FILE"); err != nil {
		return usage(err)
	}
	path := first(e.get("OBJSTORE_ENV_FILE"), e.envFile)
	file, err := readServiceFile(path)
	if err != nil {
		return usage(err)
	}
	if err := checkBackupFlags(e, file); err != nil {
		return usage(fmt.Errorf("OBJSTORE_BACKUP_FLAGS in %s: %w", path, err))
	}
	owner, err := anyFolderOwner(file.Dirs())
	if err != nil {
		return usage(err)
	}
	refused := usage(fmt.Errorf("correct the cause above before you restart the node; its settings are in %s", path))
	err = checkService(ctx, e, file, owner, e.err, checkNeverMember(recordPath(path)) == nil).Run()
	if isRefusal(err) {
		return refused
	} else if err != nil {
		return err
	}
	drives := len(file.Dirs())
	if drivesGiven {
		drives = o.drives
	}
	child := asService(ctx, e, file, owner)
	child.Args = append(child.Args, "config", fmt.Sprint("--drives=", drives), fmt.Sprint("--json=", o.json))
	err = child.Run()
	if isRefusal(err) {
		return refused
	}
	return err
}

// checkBackupFlags parses the command line of objstore-backup.service, which cannot report such a mistake to the cluster.
func checkBackupFlags(e env, file *envfile.File) error {
	words := envfile.Words(file.Get("OBJSTORE_BACKUP_FLAGS"))
	if len(words) == 0 {
		return nil
	}
	backup := newAdminBackup(e)
	if err := backup.ParseFlags(words); err != nil {
		return err
	}
	if backup.Flags().NArg() != 1 {
		return fmt.Errorf("give one folder besides the flags, not %d", backup.Flags().NArg())
	}
	return nil
}

// nodeSettings reads the settings from the environment and derives the remaining sizes from this machine.
func nodeSettings(e env, drives int) (*config.Settings, error) {
	s, err := config.Load(e.environ)
	if err != nil {
		return nil, usage(err)
	}
	m, err := machine.Read(drives)
	if err != nil {
		return nil, err
	}
	return s.Derive(m), nil
}
