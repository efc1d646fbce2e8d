package s3

import (
	"encoding/xml"
	"net/http"
	"slices"
	"strings"

	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// Every bucket behaves as an AWS bucket with ACLs disabled: its owner owns all objects, and only policies grant access.

const ownerEnforced = "BucketOwnerEnforced"

// ownerOnlyACLs are the canned ACLs that grant nothing to anyone but the bucket's owner.
var ownerOnlyACLs = patterns{"private", "bucket-owner-read", "bucket-owner-full-control"}

// takesACL reports whether the operation honours or refuses the ACL headers. Others ignore them.
func (op *operation) takesACL() bool { return storeRequests.includes(op) || op.storesObject() }

// checkACLHeaders refuses an upload, copy or new bucket that asks for an ACL. In a cluster without policies, checkHeaders
// answers 501 instead.
func (q *request) checkACLHeaders() error {
	switch {
	case !q.op.takesACL() || !q.asksForACL() || !q.hasPolicies():
		return nil
	case q.op.name == "CreateBucket":
		return apierr.New(apierr.InvalidBucketACLWithObjectOwnership)
	}
	return aclsDisabled()
}

func (q *request) asksForACL() bool {
	for name, values := range q.r.Header {
		if slices.ContainsFunc(values, func(value string) bool { return grantsAccess(name, value) }) {
			return true
		}
	}
	return slices.ContainsFunc(q.query, func(p auth.Param) bool { return grantsAccess(p.Name, p.Value) })
}

func grantsAccess(header, value string) bool {
	return value != "" && (patterns{"x-amz-grant-*"}.match(header) || strings.EqualFold(header, "x-amz-acl") && !ownerOnlyACLs.match(value))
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

// needPolicies fails unless the cluster has policies and the bucket exists.
func (q *request) needPolicies() error {
	if _, err := q.policyAuthority(); err != nil {
		return err
	}
	return q.needBucket()
}

func putBucketACL(q *request) error {
	if err := q.needPolicies(); err != nil {
		return err
	}
	return aclsDisabled()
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

// putObjectACL accepts only the ACL that every object has. s3cmd writes it back after each copy.
func putObjectACL(q *request) error {
	if err := q.needPolicies(); err != nil {
		return err
	}
	var in aclXML
	present, err := q.readXML(MaxConfigXML, false, &in)
	if err != nil && apierr.From(err).Code == apierr.MalformedXML {
		return apierr.Errorf(apierr.MalformedACL, "%s", apierr.From(err).Text())
	} else if err != nil {
		return err
	}
	if err := q.needObject(); err != nil {
		return err
	}
	if present && in.isFullControlOf(q.bucketOwner().id) || !present && strings.EqualFold(q.r.Header.Get("X-Amz-Acl"), "bucket-owner-full-control") {
		return q.sendEmpty(http.StatusOK)
	}
	return aclsDisabled()
}

func getOwnershipControls(q *request) error {
	if err := q.needPolicies(); err != nil {
		return err
	}
	x := newXML()
	x.raw("<OwnershipControls" + xmlNS + "><Rule><ObjectOwnership>" + ownerEnforced + "</ObjectOwnership></Rule></OwnershipControls>")
	return q.sendXML(http.StatusOK, x)
}

func putOwnershipControls(q *request) error {
	if err := q.needPolicies(); err != nil {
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
			return q.sendEmpty(http.StatusOK)
		case "BucketOwnerPreferred", "ObjectWriter":
			return apierr.Errorf(apierr.NotImplemented, "ACLs are not implemented, so ObjectOwnership must be %s.", ownerEnforced)
		}
	}
	return apierr.Errorf(apierr.MalformedXML, "OwnershipControls needs one Rule, whose ObjectOwnership is %s.", ownerEnforced)
}
