package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"objstore/cmd/objstore/internal/minioiam"
	"objstore/internal/policy"
	"objstore/metadata"
)

const recordTag = "objstore-migrate"

// record is kept in a tag of each migrated bucket. It has digests of the source's address and of
// each setting as it was last written. A setting that still has that digest follows the source;
// any other was made here.
type record map[string]string

func parseRecord(text string) record {
	r := record{}
	for field := range strings.FieldsSeq(text) {
		if name, value, _ := strings.Cut(field, "="); value != "" {
			r[name] = value
		}
	}
	return r
}

func (r record) String() string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if r[name] != "" {
			fields = append(fields, name+"="+r[name])
		}
	}
	return strings.Join(fields, " ")
}

func tagsDigest(tags map[string]string) string {
	if len(tags) == 0 {
		return ""
	}
	return digest(fmt.Sprintf("%q", tags))
}

// saveRecord stores the record and, unless want is nil, the source's tags.
func (b *bucketSync) saveRecord(ctx context.Context, want map[string]string) (err error) {
	tags := map[string]string{}
	if !b.dst.absent {
		if tags, err = b.dst.tags(ctx, b.dst.self()); err != nil {
			return err
		}
	}
	before := maps.Clone(tags)
	delete(tags, recordTag)
	if want != nil && b.follows("tagging", tagsDigest(tags), tagsDigest(want)) {
		if !maps.Equal(tags, want) {
			b.log.add(Counts{Settings: 1})
		}
		tags, b.record["tagging"] = want, tagsDigest(want)
	}
	if tags[recordTag] = b.record.String(); b.DryRun || maps.Equal(tags, before) {
		return nil
	}
	return b.dst.setTags(ctx, b.dst.self(), tags)
}

func (b *bucketSync) sourceTags(ctx context.Context) (map[string]string, error) {
	tags, err := b.src.tags(ctx, b.src.self())
	delete(tags, recordTag)
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		if strings.HasPrefix(key, "aws:") || len(tags) >= metadata.MaxBucketTags {
			b.note(Skipped, fmt.Sprintf("the bucket tag %q is reserved, or one too many", key))
			delete(tags, key)
		}
	}
	return tags, err
}

// follows reports whether a setting here may be replaced by the source's, given their digests.
func (b *bucketSync) follows(name, have, want string) bool {
	if have == want || have == b.record[name] {
		return true
	}
	if want == "" && b.record[name] == "" && name != "lifecycle" && name != "policy" {
		return false // added here, such as CORS rules, and harmless to the copies
	}
	if !b.Overwrite {
		b.note(Skipped, "the "+name+" setting was changed here; --overwrite replaces it with the source's")
	}
	return b.Overwrite
}

// setting is a subresource of the bucket.
type setting struct {
	name       string
	have, want []byte // nil for none
	guards     bool   // without it, the bucket would be more open than at the source
	early      bool   // it is set before the objects are copied
}

// readSettings returns the settings in the order in which they can be written.
//
// A new setting waits for the objects, so that no rule expires, locks or publishes half a history.
// One that restricts access comes first, and so does the update of one that is already in force.
func (b *bucketSync) readSettings(ctx context.Context) (settings []*setting, err error) {
	policy, block := &setting{name: "policy"}, &setting{name: "publicAccessBlock"}
	cors, lifecycle := &setting{name: "cors"}, &setting{name: "lifecycle"}
	settings = []*setting{policy, block, cors, lifecycle}
	if b.src.locking {
		settings = append(settings, &setting{name: "object-lock"})
	}
	for _, s := range settings {
		if s != block || !b.minio {
			s.want, err = b.src.document(ctx, b.src.self(), s.name)
		}
		if err == nil && !b.dst.absent {
			s.have, err = b.dst.document(ctx, b.dst.self(), s.name)
		}
		if err != nil {
			return nil, err
		}
		s.early = fingerprint(s.have) != ""
	}
	if b.minio && policy.want != nil {
		var notes []minioiam.Note
		policy.want, notes = minioiam.BucketPolicy(b.name, policy.want)
		b.log.imported(notes)
	}
	if b.minio && cors.want == nil && cors.have == nil {
		b.note(Changed, "MinIO allows every CORS origin by default; here, browsers need CORS rules")
	}
	if lifecycle.want != nil {
		var dropped []string
		if lifecycle.want, dropped, err = translateLifecycle(lifecycle.want); err != nil {
			return nil, fmt.Errorf("read the source's lifecycle rules: %w", err)
		}
		for _, text := range dropped {
			b.note(Skipped, text)
		}
		b.note(Changed, "lifecycle rules count days from the time of the copy, so objects expire later")
	}
	policy.guards, block.guards = mayDeny(policy.want), block.want != nil
	block.early = block.early || block.guards
	policy.early = policy.early || policy.guards || block.early
	return settings, nil
}

// apply writes a setting. It returns an error if the objects must not be copied without it.
func (b *bucketSync) apply(ctx context.Context, s *setting) error {
	err := b.write(ctx, s)
	if err == nil || ctx.Err() != nil {
		return err
	}
	if s.guards {
		return fmt.Errorf("no objects were copied, because the %s setting restricts access and is not in force; "+
			"set an equivalent one here: %w", s.name, err)
	}
	level := Failed
	if status := response(err).StatusCode; s.have == nil &&
		(status == http.StatusBadRequest || status == http.StatusNotImplemented) {
		level = Skipped
	}
	b.note(level, fmt.Sprintf("the %s setting was refused: %v", s.name, err))
	return nil
}

// write makes a setting follow the source, if it may. s.have is then the one in force.
func (b *bucketSync) write(ctx context.Context, s *setting) (err error) {
	if !s.early && !b.dst.absent { // hours may have passed
		if s.have, err = b.dst.document(ctx, b.dst.self(), s.name); err != nil {
			return err
		}
	}
	have, want := fingerprint(s.have), fingerprint(s.want)
	if !b.follows(s.name, have, want) {
		if s.guards && !mayDeny(s.have) {
			return errors.New("the bucket here has no such restriction")
		}
		return nil
	}
	if b.DryRun && s.name == "policy" && s.want != nil && have != want {
		if err := checkPolicy(b.name, s.want); err != nil {
			return err
		}
	}
	if have != want && !b.DryRun {
		if err := b.dst.setDocument(ctx, b.dst.self(), s.name, s.want); err != nil {
			return err
		}
		stored, err := b.dst.document(ctx, b.dst.self(), s.name) // it may have been normalized
		if err != nil {
			return err
		}
		want = fingerprint(stored)
	}
	if s.have = s.want; have != want {
		b.log.add(Counts{Settings: 1})
	}
	if b.record[s.name] == want {
		return nil
	}
	b.record[s.name] = want
	return b.saveRecord(ctx, nil)
}

// checkPolicy predicts the destination's answer to a policy. Its users need not exist yet.
func checkPolicy(bucket string, doc []byte) error {
	p, err := policy.Parse(doc, policy.Bucket, bucket)
	if err == nil {
		err = policy.Refusal(p.Check(nil))
	}
	if err != nil {
		return minio.ErrorResponse{StatusCode: http.StatusBadRequest, Message: err.Error()}
	}
	return nil
}

// noteUnsupported reports what the source's bucket has that is not copied.
func (b *bucketSync) noteUnsupported(ctx context.Context) {
	unknown := func(what string, err error) {
		b.note(Skipped, fmt.Sprintf("could not check for %s: %v", what, err))
	}
	for _, name := range []string{"notification", "replication", "website", "logging", "acl"} {
		var e element
		switch err := b.src.decode(ctx, b.src.self(), name, &e); {
		case err != nil:
			unknown("a setting that is not supported", err)
		case name == "acl" && len(e.child("AccessControlList").Children) > 1:
			b.note(Skipped, "ACL grants are not supported; use a bucket policy")
		case name != "acl" && e.fingerprint() != "":
			b.note(Skipped, "the "+name+" setting is not supported")
		}
	}
	if page, err := b.src.client.ListMultipartUploads(ctx, b.name, "", "", "", "", 1); err != nil {
		unknown("unfinished uploads", b.src.wrap(err))
	} else if len(page.Uploads) > 0 {
		b.note(Changed, "unfinished multipart uploads stay at the source")
	}
	if !b.minio {
		b.note(Changed, "object ACLs, the bucket's owner and its quota, if any, are neither read nor copied")
	}
}
