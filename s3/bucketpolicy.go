package s3

import (
	"encoding/xml"
	"io"
	"net/http"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
)

// currentAccess returns the bucket's access settings, including every change made before the request.
func (q *request) currentAccess() (*iam.BucketAccess, error) {
	return q.h.deps.Authority.Bucket(q.ctx(), q.bucket)
}

func getBucketPolicy(q *request) error {
	access, err := q.currentAccess()
	if err != nil {
		return err
	}
	if access.Policy == "" {
		return apierr.New(apierr.NoSuchBucketPolicy)
	}
	q.send(http.StatusOK, "application/json", []byte(access.Policy))
	return nil
}

func getBucketPolicyStatus(q *request) error {
	access, err := q.currentAccess()
	if err != nil {
		return err
	}
	if access.Policy == "" {
		return apierr.New(apierr.NoSuchBucketPolicy)
	}
	x := newXML()
	x.raw("<PolicyStatus" + xmlNS + ">")
	x.bool("IsPublic", access.Public)
	x.raw("</PolicyStatus>")
	return q.sendXML(http.StatusOK, x)
}

func putBucketPolicy(q *request) error {
	document, err := q.readPolicy()
	if err != nil {
		return err
	}
	switch err := q.h.deps.Authority.SetBucketPolicy(iam.OnBehalfOf(q.ctx(), q.grant.Identity), q.bucket, document); {
	case err == nil:
		return q.sendEmpty(http.StatusNoContent)
	case oerr.Is(err, oerr.InvalidArgument):
		return &apierr.Error{Code: apierr.MalformedPolicy, Detail: oerr.Message(err), Err: err}
	case oerr.Is(err, oerr.PermissionDenied):
		return apierr.Errorf(apierr.AccessDenied, "Access Denied: the policy is public, and the bucket's public access block has BlockPublicPolicy set.")
	default:
		return err
	}
}

func (q *request) readPolicy() (string, error) {
	p, err := q.openBody(policy.MaxSize, apierr.MalformedPolicy, false)
	if err != nil && apierr.From(err).Code == apierr.MalformedPolicy {
		return "", apierr.Errorf(apierr.MalformedPolicy, "The policy is larger than %d bytes.", policy.MaxSize)
	} else if err != nil {
		return "", err
	}
	defer p.close()
	if err := q.hold(parsedPerByte * p.length); err != nil {
		return "", err
	}
	document, err := io.ReadAll(p.tee())
	if err != nil {
		return "", err
	}
	if err := p.verify(); err != nil {
		return "", err
	}
	if len(document) == 0 {
		return "", apierr.Errorf(apierr.MalformedPolicy, "The policy is empty. Use DeleteBucketPolicy to remove a policy.")
	}
	return string(document), q.authorizeAgain()
}

func deleteBucketPolicy(q *request) error {
	if err := q.h.deps.Authority.SetBucketPolicy(q.ctx(), q.bucket, ""); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}

func getPublicAccessBlock(q *request) error {
	access, err := q.currentAccess()
	if err != nil {
		return err
	}
	if access.Block == nil {
		return apierr.New(apierr.NoSuchPublicAccessBlockConfiguration)
	}
	x := newXML()
	x.raw("<PublicAccessBlockConfiguration" + xmlNS + ">")
	x.bool("BlockPublicAcls", access.Block.BlockPublicACLs)
	x.bool("IgnorePublicAcls", access.Block.IgnorePublicACLs)
	x.bool("BlockPublicPolicy", access.Block.BlockPublicPolicy)
	x.bool("RestrictPublicBuckets", access.Block.RestrictPublicBuckets)
	x.raw("</PublicAccessBlockConfiguration>")
	return q.sendXML(http.StatusOK, x)
}

type publicAccessBlockXML struct {
	XMLName               xml.Name `xml:"PublicAccessBlockConfiguration"`
	BlockPublicACLs       xmlBool  `xml:"BlockPublicAcls"`
	IgnorePublicACLs      xmlBool  `xml:"IgnorePublicAcls"`
	BlockPublicPolicy     xmlBool  `xml:"BlockPublicPolicy"`
	RestrictPublicBuckets xmlBool  `xml:"RestrictPublicBuckets"`
	Other                 []struct {
		XMLName xml.Name
	} `xml:",any"`
}

func putPublicAccessBlock(q *request) error {
	var in publicAccessBlockXML
	switch present, err := q.readXML(MaxConfigXML, false, &in); {
	case err != nil:
		return err
	case !present:
		return apierr.Errorf(apierr.MalformedXML, "PutPublicAccessBlock needs an XML body.")
	case len(in.Other) > 0: // a misspelled setting would leave the bucket open
		return apierr.Errorf(apierr.MalformedXML, "PublicAccessBlockConfiguration has no element %s.", printable(in.Other[0].XMLName.Local))
	}
	err := q.h.deps.Authority.SetPublicAccessBlock(q.ctx(), q.bucket, &iam.PublicAccessBlock{BlockPublicACLs: bool(in.BlockPublicACLs),
		IgnorePublicACLs: bool(in.IgnorePublicACLs), BlockPublicPolicy: bool(in.BlockPublicPolicy), RestrictPublicBuckets: bool(in.RestrictPublicBuckets)})
	if err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func deletePublicAccessBlock(q *request) error {
	if err := q.h.deps.Authority.SetPublicAccessBlock(q.ctx(), q.bucket, nil); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}
