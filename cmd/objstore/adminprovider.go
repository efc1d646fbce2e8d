package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
)

const defaultAudience = "objstore"

func newAdminProvider(e env) *cobra.Command {
	const noSuchProvider = "no such provider"
	var withRoles bool
	return newAccessParent(e, "provider", "manage OpenID Connect providers", `
A provider, such as a Kubernetes cluster, issues tokens. Its roles say which of them may act as which user.`,
		providerPutCommand(),
		accessCommand{use: "list", short: "list the providers", long: "List the providers with their issuers and audiences.",
			example: "provider list", run: withIdentities(runProviderList)},
		accessCommand{use: "show NAME", short: "show a provider", long: "Show a provider. With --json, also print its key set or CA.",
			example: "provider show k8s", absent: noSuchProvider, run: withIdentities(runProviderShow)},
		accessCommand{use: "remove NAME", short: "remove a provider", long: "Remove a provider that has no roles.",
			example: "provider remove k8s", absent: noSuchProvider,
			flags: func(c *cobra.Command) {
				parse.BoolVar(c.Flags(), &withRoles, "with-roles", false, "also remove its roles, and end their sessions")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.DeleteProvider(ctx, args[0], withRoles); err != nil {
					return err
				}
				return s.report("Removed provider %s.", args[0])
			}})
}

func providerPutCommand() accessCommand {
	var req admin.ProviderRequest
	var keysFile, caFile string
	return accessCommand{use: "put NAME", short: "create or replace a provider", long: `
Create a provider, or replace all of its settings. A change ends the sessions of its roles.
Nodes fetch the issuer's keys over HTTPS, and this command tests that. With --keys-file they never contact it.
For Kubernetes, these commands print the issuer and the keys:

  kubectl get --raw /.well-known/openid-configuration
  kubectl get --raw /openid/v1/jwks`,
		example: "provider put k8s --issuer https://kubernetes.default.svc.cluster.local --keys-file jwks.json",
		flags: func(c *cobra.Command) {
			f := c.Flags()
			parse.Var(f, &req.Issuer, "issuer", "", parse.Name, "the `URL` in the iss claim of its tokens, exactly (required)")
			parse.RepeatedVar(f, &req.Audiences, "audience", parse.Name,
				"accept tokens for this `audience`; may be repeated (default "+defaultAudience+")")
			parse.Var(f, &keysFile, "keys-file", "", parse.Path, "store the JSON Web Key Set in this `file` (- is standard input)")
			parse.Var(f, &req.KeysURL, "keys-url", "", parse.Name, "fetch the key set from this `URL`, without discovery")
			parse.Var(f, &caFile, "issuer-ca", "", parse.Path, "when fetching keys, trust only the certificates in this PEM `file`")
			registerKeepSessions(c, &req.KeepSessions)
		},
		run: func(ctx context.Context, s *session, args []string) (err error) {
			if req.Issuer == "" {
				return usage(errors.New("give --issuer; for Kubernetes, see kubectl get --raw /.well-known/openid-configuration"))
			}
			if len(req.Audiences) == 0 {
				req.Audiences = []string{defaultAudience}
			}
			if req.Keys, err = s.readOptionalFile("--keys-file", keysFile); err != nil {
				return err
			}
			if req.CA, err = s.readOptionalFile("--issuer-ca", caFile); err != nil {
				return err
			}
			p, err := s.PutProvider(ctx, args[0], req)
			if err != nil {
				return err
			}
			s.sayWarnings(p.Warnings)
			return s.show(table.Provider, &p)
		}}
}

func (s *session) sayWarnings(warnings []string) {
	for _, line := range warnings {
		s.say("Warning: %s.", line)
	}
}

func registerKeepSessions(c *cobra.Command, keep *bool) {
	parse.BoolVar(c.Flags(), keep, "keep-sessions", false, "let existing sessions run until they expire")
}

// readOptionalFile refuses an empty file, as from a failed pipe, which would count as no flag.
func (s *session) readOptionalFile(flag, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	text, err := s.readFile(name)
	if err == nil && parse.Trim(string(text)) == "" {
		err = usage(fmt.Errorf("%s: the file is empty", flag))
	}
	return string(text), err
}

func runProviderList(s *session, all admin.Identities, _ []string) error {
	return s.show(table.ProviderList, append([]admin.Provider{}, all.Providers...))
}

func runProviderShow(s *session, all admin.Identities, args []string) error {
	p, err := find(all.Providers, "provider", args[0], func(p admin.Provider) string { return p.Name })
	if err != nil {
		return err
	}
	return s.show(table.Provider, &p)
}
