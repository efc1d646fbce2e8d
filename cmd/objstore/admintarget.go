package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/internal/base/parse"
	"objstore/internal/edge/arn"
)

const noSuchTarget = "no such target"

func newAdminTarget(e env) *cobra.Command {
	var added, changed targetFlags
	var force bool
	return newAccessParent(e, "target", "manage the receivers of replicas and notifications", `
A target is another S3 store, a webhook or a NATS JetStream subject. The replication and notification rules of buckets
name it by its ARN. Only administrators and the users given with --user may do so.`,
		accessCommand{use: "add NAME", short: "register a target and print its ARN", long: `
Register a target, and print its ARN. A node first checks the connection. The key file holds:

  --s3       an access key of that store, as objstore admin key create, mc --json or the AWS CLI prints it
  --webhook  a bearer token, or {"user": "...", "password": "..."}; optional
  --nats     a token, {"user": "...", "password": "..."}, or a .creds file; optional

A user of an S3 target can write to every bucket that its key can.`,
			example: "target add dr --s3 https://dr.example:9000 --key-file dr.json", flags: added.register, run: added.add},
		accessCommand{use: "set NAME", short: "change a target", long: `
Change the given settings of a target. A node checks the connection, unless only users or the rate change.
After an S3 target gets another address, its buckets are compared with that store from the start.`,
			example: "target set dr --user alice --rate 100MiB", absent: noSuchTarget, flags: changed.registerWithRemovals, run: changed.set},
		accessCommand{use: "list", short: "list the targets", long: "List the targets, without their secrets and the paths of webhooks.",
			example: "target list", run: runTargetList},
		accessCommand{use: "check NAME", short: "test the connection to a target",
			long:    "Connect to a target from the first node that answers. The exit status is 1 if that fails.",
			example: "target check dr", absent: noSuchTarget,
			run: func(ctx context.Context, s *session, args []string) error {
				return s.printTarget(s.CheckTarget(ctx, args[0]))
			}},
		accessCommand{use: "remove NAME", short: "remove a target", long: "Remove a target that no bucket uses. What it has received stays there.",
			example: "target remove dr", absent: noSuchTarget,
			flags: func(c *cobra.Command) {
				parse.BoolVar(c.Flags(), &force, "force", false, "remove it although buckets use it; their rules stay, and their backlogs grow")
			},
			run: func(ctx context.Context, s *session, args []string) error {
				if err := s.RemoveTarget(ctx, args[0], force); err != nil {
					return err
				}
				return s.report("Removed target %s.", args[0])
			}})
}

// targetFlags are the flags of admin target add and set.
type targetFlags struct {
	req                            admin.TargetRequest
	s3, webhook, webhookFile, nats string
	keyFile, caFile                string
	noKey, noCA                    bool
}

func (t *targetFlags) register(c *cobra.Command) {
	f := c.Flags()
	// The node reads the URLs: an error from a flag would repeat the value.
	parse.Var(f, &t.s3, "s3", "", parse.Verbatim, "replicate to the S3 store at this `URL`")
	parse.Var(f, &t.webhook, "webhook", "", parse.Verbatim, "post events to this `URL`")
	parse.Var(f, &t.webhookFile, "webhook-file", "", parse.Path, "like --webhook, for a secret URL: read it from this `file`")
	parse.Var(f, &t.nats, "nats", "", parse.Verbatim, "publish events to the NATS server at this `URL`, or a comma-separated list")
	parse.Var(f, &t.req.Subject, "subject", "", parse.Name, "the NATS `subject`, which a JetStream stream must store")
	parse.Var(f, &t.keyFile, "key-file", "", parse.Path, "read the target's credentials from this `file` (- is standard input)")
	parse.Var(f, &t.caFile, "ca-file", "", parse.Path, "for this target, trust only the certificates in this PEM `file`")
	parse.Var(f, &t.req.Region, "region", "", func(text string) (*string, error) {
		region, err := parse.Name(text)
		return &region, err
	}, "sign requests to an S3 target for this `region` (default us-east-1)")
	parse.Var(f, &t.req.BytesPerSecond, "rate", "", readRate, "let each node send at most this `size` per second to an S3 target, such as 100MiB (default off)")
	parse.RepeatedVar(f, &t.req.AddUsers, "user", parse.Name, "let the user with this `name` use the target; may be repeated")
	parse.BoolVar(f, &t.req.NoCheck, "no-check", false, "save the target without connecting to it")
}

func (t *targetFlags) registerWithRemovals(c *cobra.Command) {
	t.register(c)
	parse.RepeatedVar(c.Flags(), &t.req.RemoveUsers, "remove-user", parse.Name, "undo --user for this `name`, which stops that user's rules; may be repeated")
	parse.BoolVar(c.Flags(), &t.noKey, "no-key", false, "undo --key-file")
	parse.BoolVar(c.Flags(), &t.noCA, "no-ca", false, "undo --ca-file")
}

// readRate reads bytes per second. It refuses Mb and Gb, which for a network usually mean bits.
func readRate(text string) (*int64, error) {
	text = strings.TrimSuffix(parse.Trim(text), "/s")
	if _, err := parse.Choice("off", "none", "unlimited")(text); err == nil {
		return new(int64), nil
	}
	if strings.HasSuffix(text, "Mb") || strings.HasSuffix(text, "Gb") {
		return nil, fmt.Errorf("%q may mean bits: give bytes per second, such as 125MB for 1 Gbit/s", text)
	}
	n, err := parse.Size(text)
	if err == nil && n > 0 && n < 1000 {
		err = fmt.Errorf("%d bytes per second is too slow: add a unit, as in %[1]dMiB", n)
	}
	return &n, err
}

func (t *targetFlags) add(ctx context.Context, s *session, args []string) error {
	if t.s3+t.webhook+t.webhookFile+t.nats == "" {
		return usage(errors.New("give the target's URL with --s3, --webhook or --nats"))
	}
	req, err := t.resolve(s)
	if err != nil {
		return err
	}
	return s.printTarget(s.AddTarget(ctx, args[0], req))
}

func (t *targetFlags) set(ctx context.Context, s *session, args []string) error {
	req, err := t.resolve(s)
	if err != nil {
		return err
	}
	if reflect.DeepEqual(req, admin.TargetRequest{NoCheck: req.NoCheck}) {
		return usage(errors.New("nothing to change; --help lists the flags"))
	}
	return s.printTarget(s.UpdateTarget(ctx, args[0], req))
}

// resolve reads the files that the flags name, and returns the request.
func (t *targetFlags) resolve(s *session) (admin.TargetRequest, error) {
	req := t.req
	if (t.noKey && t.keyFile != "") || (t.noCA && t.caFile != "") {
		return req, usage(errors.New("--no-key contradicts --key-file, and --no-ca contradicts --ca-file"))
	}
	secretURL, urlErr := s.readOptionalFile("--webhook-file", t.webhookFile)
	key, keyErr := s.readOptionalFile("--key-file", t.keyFile)
	ca, caErr := s.readOptionalFile("--ca-file", t.caFile)
	if err := cmp.Or(urlErr, keyErr, caErr); err != nil {
		return req, err
	}
	secretURL, err := readBareSecret(parse.Trim(secretURL))
	if err != nil {
		return req, usage(fmt.Errorf("--webhook-file: %w", err))
	}
	for _, flag := range []struct {
		kind arn.Kind
		url  string
	}{{arn.S3, t.s3}, {arn.Webhook, t.webhook}, {arn.Webhook, secretURL}, {arn.NATS, t.nats}} {
		if flag.url == "" {
			continue
		}
		if req.URL != "" {
			return req, usage(errors.New("give only one of --s3, --webhook, --webhook-file and --nats"))
		}
		req.Kind, req.URL = string(flag.kind), flag.url
	}
	if ca != "" || t.noCA {
		req.CA = &ca
	}
	if key != "" || t.noKey {
		k, expires, err := readTargetKey(key)
		if err != nil {
			return req, usage(fmt.Errorf("--key-file: %w", err))
		}
		if !expires.IsZero() { // the target itself enforces it
			s.say("Note: the target's key expires at %s. Replace it before then.", expires.Format(time.RFC3339))
		}
		req.Key = &k
	}
	return req, nil
}

// readTargetKey reads the credentials of any kind of target, and their expiry. Its errors never quote the text.
func readTargetKey(text string) (key admin.TargetKey, expires time.Time, err error) {
	switch text = parse.Trim(text); {
	case strings.Contains(text, "NKEY SEED"):
		return admin.TargetKey{Creds: text + "\n"}, expires, nil
	case !strings.HasPrefix(text, "{") && !strings.Contains(text, "\n"):
		key.Token, err = readBareSecret(strings.TrimPrefix(text, "Bearer "))
		if err == nil && key.Token == "" && text != "" {
			err = errors.New("the token is empty")
		}
		return key, expires, err
	}
	file, err := readCredentials(text)
	switch {
	case err != nil:
		return key, expires, err
	case file.temporary:
		return key, expires, errors.New("these credentials are temporary, and replication would stop when they expire: use an access key")
	case file.password+file.token != "":
		key = admin.TargetKey{User: file.user, Password: file.password, Token: file.token}
	case file.accessKey != "" && file.secret != "":
		key = admin.TargetKey{AccessKey: file.accessKey, SecretKey: file.secret}
	default:
		return key, expires, errors.New("for a webhook or NATS, the file needs only a token on one line, JSON with user and password, or a .creds file; " +
			"for S3, it needs JSON with access_key and secret_key, or lines that set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if expires, err = file.expiry(); err != nil {
		return admin.TargetKey{}, expires, err
	}
	return key, expires, nil
}

// printTarget prints only the ARN on standard output, for scripts.
func (s *session) printTarget(t admin.Target, err error) error {
	if err != nil {
		return err
	}
	if s.options.json {
		return writeJSON(s.out, t)
	}
	if t.CheckedBy != "" {
		s.say("Node %s reached %s.", t.CheckedBy, t.URL)
	}
	s.sayWarnings(t.Warnings)
	_, err = fmt.Fprintln(s.out, t.ARN)
	return err
}

func runTargetList(ctx context.Context, s *session, _ []string) error {
	list, err := s.Targets(ctx)
	if err != nil {
		return err
	}
	for _, t := range list {
		s.sayWarnings(t.Warnings)
	}
	return s.show(table.TargetList, list)
}
