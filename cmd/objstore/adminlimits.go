package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
)

func registerLimitFlags(c *cobra.Command, l *admin.LimitsChange) {
	parse.Var(c.Flags(), &l.MaxBuckets, "max-buckets", "", readLimit(parse.Int[int64]),
		"the `number` of buckets that the user may own; \"default\" is 1000")
	parse.Var(c.Flags(), &l.MaxPolicyBytes, "max-policy-bytes", "", readLimit(parse.Size),
		"the `size` of the policies and CORS rules of all its buckets; \"default\" is 1MiB")
	parse.Var(c.Flags(), &l.BucketQuota, "bucket-quota", "", func(text string) (*int64, error) {
		bytes, err := readQuota(parse.Trim(text))
		return &bytes, err
	}, "the quota `size` of each bucket that it creates from now on, or \"none\"")
}

// noteTinyQuota points out a quota that probably lacks its unit. bytes may be nil.
func (s *session) noteTinyQuota(bytes *int64) {
	if bytes != nil && *bytes > 0 && *bytes < 100_000 {
		s.say("Note: the quota is only %d bytes. A larger size needs a unit, such as 500GiB.", *bytes)
	}
}

// noteQuotaEffects points out a quota that stops all writes, or that the bucket's owner can get around.
func (s *session) noteQuotaEffects(ctx context.Context, name string) {
	bucket, err := s.Bucket(ctx, name)
	if err != nil {
		return
	}
	if st := bucket.Status; st != nil && st.QuotaBytes > 0 && st.Bytes+st.UploadBytes >= st.QuotaBytes {
		s.say("Note: the bucket holds %d bytes already, so it now refuses new data.", st.Bytes+st.UploadBytes)
	}
	s.noteUnboundOwner(ctx, bucket)
}

// readLimit reads a number above zero, or "default" as zero.
func readLimit(read parse.Func[int64]) parse.Func[*int64] {
	return func(text string) (*int64, error) {
		if strings.EqualFold(parse.Trim(text), "default") {
			return new(int64), nil
		}
		n, err := read(text)
		if err == nil && n <= 0 {
			err = fmt.Errorf("invalid limit %q; use a value above zero, or default; to allow nothing, use a policy", text)
		}
		return &n, err
	}
}

// noteUnboundOwner points out that the owner of a bucket can get around its quota. It is silent if
// the caller may not read users.
func (s *session) noteUnboundOwner(ctx context.Context, bucket admin.Bucket) {
	if bucket.Owner == "root" {
		return
	}
	all, _ := s.Identities(ctx)
	if u, err := findUser(all, bucket.Owner); err == nil && u.Owns.MaxBuckets > 0 && u.Owns.BucketQuota == 0 {
		s.say("Note: buckets that %s creates get no quota, even under this name. To change that: objstore admin user set %s --bucket-quota SIZE",
			u.Name, shellword.Quote(u.Name))
	}
}
