package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/minio/minio-go/v7"

	"objstore/copier"
	"objstore/copier/iamimport"
	"objstore/iam/policy"
)

// follows reports whether a setting here may be replaced by the source's, given their digests.
func (b *bucketSync) follows(name, have, want string) bool {
	return b.mayReplace(name, have, want, b.record[name])
}

// mayReplace is follows with the digest of what a run last wrote.
func (b *bucketSync) mayReplace(name, have, want, written string) bool {
	if have == want || have == written {
		return true
	}
	if want == "" && written == "" && name != "lifecycle" && name != "policy" {
		b.note(Changed, "the "+name+" setting was added here, and is kept") // it is harmless to the copies
		return false
	}
	if !b.Overwrite {
		b.note(Skipped, "the "+name+" setting was changed here; --overwrite replaces it with the source's")
	}
	return b.Overwrite
}

// noteOmittedSettings is for a run that only adds objects to the bucket.
func (b *bucketSync) noteOmittedSettings(ctx context.Context) {
	if b.whole() {
		b.note(Skipped, "its settings are not copied, because they would apply to other objects here")
	} else {
		b.note(Changed, "only objects are copied; the settings of bucket "+b.dst.Bucket+" here apply to them")
	}
	if b.Source.Anonymous {
		return
	}
	if doc, err := b.src.Document(ctx, b.src.Self(), "policy"); err == nil && mayDeny(doc) {
		b.note(Skipped, "its policy has a Deny, which is not copied; check who can read the copies here")
	}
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
	if b.src.Locking {
		settings = append(settings, &setting{name: "object-lock"})
	}
	for _, s := range settings {
		if s != block || !b.minio {
			s.want, err = b.src.Document(ctx, b.src.Self(), s.name)
		}
		if err == nil && !b.dst.Absent {
			s.have, err = b.dst.Document(ctx, b.dst.Self(), s.name)
		}
		if err != nil {
			return nil, err
		}
		s.early = fingerprint(s.have) != ""
		b.record.renew(s.name, func(f copier.Form) string { return fingerprintIn(f, s.have) })
	}
	if b.minio && policy.want != nil {
		var notes []iamimport.Note
		policy.want, notes = iamimport.BucketPolicy(b.name, policy.want)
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
		if b.keepTimes {
			b.note(Changed, "lifecycle rules count days from the source's times, so what is overdue there expires here soon")
		} else {
			b.note(Changed, "lifecycle rules count days from the time of the copy, so objects expire later")
		}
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
	if status := copier.Response(err).StatusCode; s.have == nil &&
		(status == http.StatusBadRequest || status == http.StatusNotImplemented) {
		level = Skipped
	}
	b.note(level, fmt.Sprintf("the %s setting was refused: %v", s.name, err))
	return nil
}

// write makes a setting follow the source, if it may. s.have is then the one in force.
func (b *bucketSync) write(ctx context.Context, s *setting) (err error) {
	if !s.early && !b.dst.Absent { // hours may have passed
		if s.have, err = b.dst.Document(ctx, b.dst.Self(), s.name); err != nil {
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
		if err := b.dst.SetDocument(ctx, b.dst.Self(), s.name, s.want); err != nil {
			return err
		}
		stored, err := b.dst.Document(ctx, b.dst.Self(), s.name) // it may have been normalized
		if err != nil {
			return err
		}
		want = fingerprint(stored)
	}
	s.have = s.want
	if have != want {
		b.log.add(Counts{Settings: 1})
	}
	if b.record[s.name] == want {
		return nil
	}
	b.record[s.name] = want
	return b.saveRecord(ctx)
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
		var e copier.Element
		switch err := b.src.Decode(ctx, b.src.Self(), name, &e); {
		case err != nil:
			unknown("a setting that is not supported", err)
		case name == "acl" && len(e.Child("AccessControlList").Children) > 1:
			b.note(Skipped, "ACL grants are not supported; use a bucket policy")
		case (name == "notification" || name == "replication") && e.Fingerprint() != "":
			b.note(Skipped, "the "+name+" setting is not copied; "+
				"add a target with 'objstore admin target add', and put the rules again")
		case name != "acl" && e.Fingerprint() != "":
			b.note(Skipped, "the "+name+" setting is not supported")
		}
	}
	if page, err := b.src.Client.ListMultipartUploads(ctx, b.name, "", "", "", "", 1); err != nil {
		unknown("unfinished uploads", b.src.Wrap(err))
	} else if len(page.Uploads) > 0 {
		b.note(Changed, "unfinished multipart uploads stay at the source")
	}
	if !b.minio {
		b.note(Changed, "object ACLs, the bucket's owner and its quota, if any, are neither read nor copied")
	}
}
