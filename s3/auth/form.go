package auth

import (
	"context"
	"crypto/hmac"
	"slices"

	"objstore/s3/apierr"
)

// The fields that carry the credential of a POST upload.
var (
	v4FormFields = [...]string{"x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"}
	v2FormFields = [...]string{"awsaccesskeyid", "signature"}
)

const formTokenField = "x-amz-security-token" //nolint:gosec // the name of a field, not a credential

// IsFormCredential reports whether a form field, named in lower case, is part of the form's credential.
func IsFormCredential(field string) bool {
	return field == "policy" || field == formTokenField || slices.Contains(v4FormFields[:], field) || slices.Contains(v2FormFields[:], field)
}

// AnonymousForm reports whether a form has no part of a credential, valid or not.
func AnonymousForm(fields map[string]string) bool {
	for name := range fields {
		if IsFormCredential(name) {
			return false
		}
	}
	return true
}

// VerifyForm verifies the signature of a POST upload. fields has the form's fields by lower-case name. The signature
// covers only the policy field: the caller must check the policy's expiration and conditions. Every error is an *apierr.Error.
func (v *Verifier) VerifyForm(ctx context.Context, fields map[string]string) (*Grant, error) {
	has := func(name string) bool {
		_, ok := fields[name]
		return ok
	}
	v2, required := slices.ContainsFunc(v2FormFields[:], has), v4FormFields[:]
	if v2 {
		if slices.ContainsFunc(v4FormFields[:], has) {
			return nil, apierr.Errorf(apierr.InvalidArgument, "The form has fields of both Signature Version 2 and Version 4. Use one.")
		}
		if !v.sigV2 {
			return nil, v2Disabled()
		}
		required = v2FormFields[:]
	}
	for _, name := range slices.Concat(required, []string{"policy"}) {
		if fields[name] == "" {
			return nil, apierr.Errorf(apierr.InvalidArgument, "Bucket POST must contain a field named '%s'. If it is specified, please check the order of the fields.", name).
				With("ArgumentName", name)
		}
	}
	if fields[formTokenField] != "" && v.identify == nil {
		return nil, apierr.New(apierr.InvalidToken)
	}
	if v2 {
		return v.verifyV2Form(ctx, fields)
	}
	return v.verifyV4Form(ctx, fields)
}

func (v *Verifier) verifyV4Form(ctx context.Context, fields map[string]string) (*Grant, error) {
	if fields["x-amz-algorithm"] != algorithm {
		return nil, apierr.Errorf(apierr.InvalidArgument, "x-amz-algorithm must be %s.", algorithm)
	}
	var c claim
	if err := c.setCredential(fields["x-amz-credential"], v.region, service, apierr.InvalidArgument); err != nil {
		return nil, err
	}
	if err := c.setTime(fields["x-amz-date"], apierr.InvalidArgument); err != nil {
		return nil, err
	}
	grant := &Grant{AccessKey: c.accessKey, Mode: Unsigned}
	secret, err := v.secret(ctx, grant, fields[formTokenField])
	if err != nil {
		return nil, err
	}
	key := SigningKey(secret, c.day, c.region)
	if want := signHex(&key, []byte(fields["policy"])); !hmac.Equal(want[:], []byte(fields["x-amz-signature"])) {
		return nil, signatureMismatch(c.accessKey, fields["x-amz-signature"])
	}
	return grant, nil
}

func (v *Verifier) verifyV2Form(ctx context.Context, fields map[string]string) (*Grant, error) {
	grant := &Grant{AccessKey: fields["awsaccesskeyid"], Mode: Unsigned, SigV2: true}
	secret, err := v.secret(ctx, grant, fields[formTokenField])
	if err != nil {
		return nil, err
	}
	if !hmac.Equal([]byte(signV2(secret, fields["policy"])), []byte(fields["signature"])) {
		return nil, signatureMismatch(grant.AccessKey, fields["signature"])
	}
	return grant, nil
}
