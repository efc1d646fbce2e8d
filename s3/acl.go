package s3

import (
	"encoding/xml"
	"net/http"
	"strings"

	"objstore/s3/apierr"
)

// Every bucket behaves as an AWS bucket with ACLs disabled: its owner owns all objects, and only policies grant access.

const ownerEnforced = "BucketOwnerEnforced"

// ownerOnlyACLs are the canned ACLs that grant nothing to anyone but the bucket's owner.
var ownerOnlyACLs = patterns{"private", "bucket-owner-read", "bucket-owner-full-control"}

// takesACL reports whether the operation honours or refuses the ACL headers. Others ignore them.
func (op *operation) takesACL() bool { return storeRequests.includes(op) || op.storesObject() }

// aclHeaders carry an ACL.
var aclHeaders = patterns{"x-amz-acl", "x-amz-grant-*"}

// checkACLHeaders refuses an ACL that grants more than the bucket's policy does.
func (q *request) checkACLHeaders() error {
	if !q.op.takesACL() {
		return nil
	}
	var public, other bool
	classify := func(name, value string) {
		if value == "" || !aclHeaders.match(name) {
			return
		}
		switch {
		case !strings.EqualFold(name, "x-amz-acl"):
			other = other || !q.namesOwner(value)
		case strings.EqualFold(value, "public-read"), strings.EqualFold(value, "authenticated-read"):
			public = true
		case !ownerOnlyACLs.match(value):
			other = true
		}
	}
	for name, values := range q.r.Header {
		for _, value := range values {
			classify(name, value)
		}
	}
	for _, p := range q.query {
		classify(p.Name, p.Value)
	}
	switch {
	case !public && !other:
		return nil
	case q.op.name == "CreateBucket":
		return apierr.New(apierr.InvalidBucketACLWithObjectOwnership)
	case other:
		return aclsDisabled()
	}
	return q.requirePublic()
}

// namesOwner reports whether the only grantee in an x-amz-grant header is the bucket's owner.
func (q *request) namesOwner(grantees string) bool {
	owner := q.callerID()
	if q.op.name != "CreateBucket" {
		owner = q.bucketOwner().id
	}
	return owner != "" && (grantees == "id="+owner || grantees == `id="`+owner+`"`)
}

func aclsDisabled() error {
	return apierr.Errorf(apierr.AccessControlListNotSupported, "The bucket does not allow ACLs. Grant access with a bucket policy.")
}

func getBucketACL(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	return q.sendACL()
}

func getObjectACL(q *request) error {
	if err := q.needObject(); err != nil {
		return err
	}
	return q.sendACL()
}

// sendACL reports that the bucket's owner has full control.
func (q *request) sendACL() error {
	x := newXML()
	x.raw("<AccessControlPolicy" + xmlNS + ">")
	q.owner(x, "Owner")
	x.raw(`<AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser">`)
	q.bucketOwner().write(x)
	x.raw("</Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>")
	return q.sendXML(http.StatusOK, x)
}

type aclXML struct {
	XMLName xml.Name `xml:"AccessControlPolicy"`
	Owner   string   `xml:"Owner>ID"`
	Grants  []struct {
		Grantee    string `xml:"Grantee>ID"`
		Permission string `xml:"Permission"`
	} `xml:"AccessControlList>Grant"`
}

// isFullControlOf reports whether the document is the ACL that sendACL writes.
func (a *aclXML) isFullControlOf(owner string) bool {
	return (a.Owner == "" || a.Owner == owner) && len(a.Grants) == 1 && a.Grants[0].Grantee == owner && a.Grants[0].Permission == "FULL_CONTROL"
}

// putACL accepts an ACL that changes nothing for a bucket or an object. checkACLHeaders has refused the headers
// that grant more. A document must be the one that sendACL writes, which s3cmd puts back after each copy.
func putACL(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	var in aclXML
	present, err := q.readXML(MaxConfigXML, false, &in)
	if err != nil && apierr.From(err).Code == apierr.MalformedXML {
		return apierr.Errorf(apierr.MalformedACL, "%s", apierr.From(err).Text())
	} else if err != nil {
		return err
	}
	if q.key != "" {
		if err := q.needObject(); err != nil {
			return err
		}
	}
	canned := q.r.Header.Get("X-Amz-Acl")
	switch {
	case present && !in.isFullControlOf(q.bucketOwner().id),
		!present && canned == "" && q.r.Header.Get("X-Amz-Grant-Full-Control") == "":
		return aclsDisabled()
	case strings.EqualFold(canned, "private"):
		// Uploads are not checked so: some clients send private with each of them, and mean "no grants".
		if err := q.requirePrivate(); err != nil {
			return err
		}
	}
	return q.sendEmpty(http.StatusOK)
}

func getOwnershipControls(q *request) error {
	access, err := q.currentAccess()
	if err != nil {
		return err
	}
	if access.NoOwnershipControls {
		return apierr.New(apierr.OwnershipControlsNotFound)
	}
	x := newXML()
	x.raw("<OwnershipControls" + xmlNS + "><Rule><ObjectOwnership>" + ownerEnforced + "</ObjectOwnership></Rule></OwnershipControls>")
	return q.sendXML(http.StatusOK, x)
}

func putOwnershipControls(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	var in struct {
		XMLName   xml.Name `xml:"OwnershipControls"`
		Ownership []string `xml:"Rule>ObjectOwnership"`
	}
	if _, err := q.readXML(MaxConfigXML, false, &in); err != nil {
		return err
	}
	if len(in.Ownership) == 1 {
		switch strings.TrimSpace(in.Ownership[0]) {
		case ownerEnforced:
			return q.setOwnershipControls(true, http.StatusOK)
		case "BucketOwnerPreferred", "ObjectWriter":
			return apierr.Errorf(apierr.NotImplemented, "ACLs are not implemented, so ObjectOwnership must be %s.", ownerEnforced)
		}
	}
	return apierr.Errorf(apierr.MalformedXML, "OwnershipControls needs one Rule, whose ObjectOwnership is %s.", ownerEnforced)
}

func deleteOwnershipControls(q *request) error {
	return q.setOwnershipControls(false, http.StatusNoContent)
}

// setOwnershipControls records whether the bucket has ownership controls. That changes no right, but
// Terraform waits until deleted controls read as absent.
func (q *request) setOwnershipControls(present bool, status int) error {
	if err := q.h.deps.Authority.SetOwnershipControls(q.ctx(), q.bucket, present); err != nil {
		return err
	}
	return q.sendEmpty(status)
}
