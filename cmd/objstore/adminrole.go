package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/iam"
	"objstore/internal/base/parse"
)

func newAdminRole(e env) *cobra.Command {
	const noSuchRole = "no such role"
	return newAccessParent(e, "role", "let a provider's tokens act as a user", `
A job exchanges its provider's token for a session of a role, and so needs no stored key.`,
		rolePutCommand(),
		accessCommand{use: "list", short: "list the roles", long: "List the roles, and who may assume them.",
			example: "role list", run: withIdentities(runRoleList)},
		accessCommand{use: "show NAME", short: "show a role", long: "Show a role and its ARN.",
			example: "role show trainer", absent: noSuchRole, run: withIdentities(runRoleShow)},
		accessCommand{use: "remove NAME", short: "remove a role and end its sessions",
			long: "Remove a role and end its sessions. Its user stays.", example: "role remove trainer", absent: noSuchRole,
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.DeleteRole(ctx, args[0]); err != nil {
					return err
				}
				return s.report("Removed role %s and ended its sessions.", args[0])
			}})
}

func rolePutCommand() accessCommand {
	var req admin.RoleRequest
	var longest time.Duration
	return accessCommand{use: "put NAME", short: "create or replace a role", long: `
Create a role, or replace all of its settings. A change ends its sessions.
A token must match one --service-account or --subject, if there are any, and every --claim and --claim-like.
Its session has the rights of --user. Create that with objstore admin user add and --no-key.`,
		example: "role put trainer --provider k8s --user trainer --service-account ml/trainer", absent: "no such provider or user",
		flags: func(c *cobra.Command) {
			f := c.Flags()
			parse.Var(f, &req.Provider, "provider", "", parse.Name, "`name` of the provider (required)")
			parse.Var(f, &req.User, "user", "", parse.Name, "`name` of the user whom sessions act as (required)")
			// A condition may contain commas, and dropping an empty one would admit more tokens.
			parse.AppendVar(f, &req.Subjects, "service-account", readServiceAccount,
				"admit this Kubernetes service account, as `namespace/name`, with * and ?; may be repeated")
			parse.AppendVar(f, &req.Subjects, "subject", parse.Name,
				"admit a sub claim that matches this `pattern`, with * and ?; may be repeated")
			parse.AppendVar(f, &req.Claims, "claim", readClaim,
				"require a claim to be or list a value, as `name=value`; may be repeated")
			parse.AppendVar(f, &req.Claims, "claim-like", readClaimPattern,
				"require a claim to match a pattern with * and ?, as `name=pattern`; may be repeated")
			parse.Var(f, &longest, "max-session", "1h", parse.DurationIn(iam.MinSession, iam.MaxSession),
				"the longest `duration` of a session, from 15m to 12h")
			registerKeepSessions(c, &req.KeepSessions)
		},
		run: func(ctx context.Context, s *session, args []string) error {
			req.MaxSessionSeconds = int64(longest / time.Second)
			if req.Provider == "" || req.User == "" || len(req.Subjects)+len(req.Claims) == 0 {
				return usage(errors.New("give --provider, --user, and at least one --service-account, --subject, --claim or --claim-like"))
			}
			role, err := s.PutRole(ctx, args[0], req)
			if err != nil {
				return err
			}
			s.sayWarnings(role.Warnings)
			defer s.say("Clients need AWS_ROLE_ARN, AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ENDPOINT_URL. " +
				"Without the last, they send their token to AWS.")
			return s.show(table.Role, &role)
		}}
}

func readClaim(text string) (admin.Claim, error) {
	name, value, ok := strings.Cut(parse.Trim(text), "=")
	if !ok {
		return admin.Claim{}, fmt.Errorf("invalid value %.80q; use name=value, such as groups=ml", text)
	}
	return admin.Claim{Name: name, Value: value}, nil
}

func readClaimPattern(text string) (admin.Claim, error) {
	claim, err := readClaim(text)
	claim.Pattern = true
	return claim, err
}

var serviceAccount = regexp.MustCompile(`^(?:system:serviceaccount:)?([a-z0-9*?-]+)[/:]([a-z0-9.*?-]+)$`)

// readServiceAccount returns the subject of a Kubernetes service account's tokens.
func readServiceAccount(text string) (string, error) {
	m := serviceAccount.FindStringSubmatch(parse.Trim(text))
	if m == nil {
		return "", fmt.Errorf("invalid value %.80q; use namespace/name in lower case, such as ml/trainer", text)
	}
	return "system:serviceaccount:" + m[1] + ":" + m[2], nil
}

func runRoleList(s *session, all admin.Identities, _ []string) error {
	return s.show(table.RoleList, append([]admin.Role{}, all.Roles...))
}

func runRoleShow(s *session, all admin.Identities, args []string) error {
	role, err := find(all.Roles, "role", args[0], func(r admin.Role) string { return r.Name })
	if err != nil {
		return err
	}
	s.sayWarnings(role.Warnings)
	return s.show(table.Role, &role)
}
