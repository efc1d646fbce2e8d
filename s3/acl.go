package s3

import "net/http"

func getOwnershipControls(q *request) error { return q.notBuilt() }

func putBucketACL(q *request) error { return q.notBuilt() }

func putOwnershipControls(q *request) error { return q.notBuilt() }

func putObjectACL(q *request) error { return q.notBuilt() }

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

// sendACL: the owner may do everything. s3cmd info asks.
func (q *request) sendACL() error {
	x := newXML()
	x.raw("<AccessControlPolicy" + xmlNS + ">")
	q.owner(x, "Owner")
	x.raw(`<AccessControlList><Grant><Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser">`)
	x.elem("ID", q.h.cfg.OwnerID)
	x.elem("DisplayName", "objstore")
	x.raw("</Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList></AccessControlPolicy>")
	return q.sendXML(http.StatusOK, x)
}
