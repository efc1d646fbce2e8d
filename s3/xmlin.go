package s3

import (
	"cmp"
	"encoding/xml"
	"io"
	"strconv"
	"strings"

	"objstore/s3/apierr"
)

// readXML decodes a body of at most limit bytes into v. It holds memory for what the request makes of the
// document; nothing is done with it before every promise about the body has been verified. digest says that the body
// must come with an MD5 or a checksum. present is false for an empty body.
func (q *request) readXML(limit int64, digest bool, v any) (present bool, err error) {
	p, err := q.openBody(limit, apierr.MaxMessageLengthExceeded, false)
	if err != nil {
		return false, err
	}
	defer p.close()
	if digest && p.wantMD5 == nil && p.algorithm == nil {
		return false, apierr.Errorf(apierr.InvalidRequest, "Missing required header for this request: Content-MD5 OR x-amz-checksum-*")
	}
	r := p.tee()
	if p.length == 0 {
		return false, p.verify()
	}
	document := boundedXML{xmlLimits: limitsOf(v)}
	if err := q.hold(document.memory(p.length, document.maxItems, document.maxElements)); err != nil {
		return false, err
	}
	decodeErr := document.decode(r, v)
	q.shrink(document.memory(p.length, document.items, document.elements))
	if _, err := io.Copy(io.Discard, r); err != nil {
		return false, err
	}
	if err := p.verify(); err != nil {
		return false, err
	}
	// Authorization itself may parse the body of CreateBucket or of an object's update. updateVersion covers the latter.
	if decodeErr == nil && q.op.changesBucket() && q.op.name != "CreateBucket" {
		return true, q.authorizeAgain()
	}
	return true, decodeErr
}

// readRequiredXML is readXML for an operation that needs a document.
func (q *request) readRequiredXML(limit int64, digest bool, v any) error {
	present, err := q.readXML(limit, digest, v)
	if err == nil && !present {
		return apierr.Errorf(apierr.MalformedXML, "%s needs an XML body.", q.opName())
	}
	return err
}

// unknownXML is an element that its parent's type does not declare.
type unknownXML struct{ XMLName xml.Name }

// refuseUnknown refuses the first of these elements by name. Ignoring it could drop a protection that the client asked for.
func refuseUnknown(parent string, elements []unknownXML) error {
	if len(elements) == 0 {
		return nil
	}
	return apierr.Errorf(apierr.NotImplemented, "%s in %s is not implemented.", printable(elements[0].XMLName.Local), parent)
}

// createBucketXML is the body of CreateBucket. What is in it beyond a location and tags is refused by name.
type createBucketXML struct {
	XMLName  xml.Name    `xml:"CreateBucketConfiguration"`
	Location string      `xml:"LocationConstraint"`
	Tags     []tagSetXML `xml:"Tags"`
	Other    []struct {
		XMLName xml.Name
	} `xml:",any"`
}

type deleteObjectXML struct {
	Key          string  `xml:"Key"`
	VersionID    *string `xml:"VersionId"`
	ETag         *string `xml:"ETag"`
	LastModified *string `xml:"LastModifiedTime"`
	Size         *string `xml:"Size"`
}

// xmlBool is a boolean in any letter case. An empty element is false.
type xmlBool bool

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *xmlBool) UnmarshalText(text []byte) error {
	value, err := strconv.ParseBool(cmp.Or(strings.ToLower(strings.TrimSpace(string(text))), "false"))
	*b = xmlBool(value)
	return err
}

type deleteXML struct {
	XMLName xml.Name          `xml:"Delete"`
	Quiet   xmlBool           `xml:"Quiet"`
	Objects []deleteObjectXML `xml:"Object"`
}

type completePartXML struct {
	Number   int             `xml:"PartNumber"`
	ETag     string          `xml:"ETag"`
	Checksum partChecksumXML `xml:",any"`
}

// partChecksumXML takes the checksum from a part's other elements, and skips the rest.
type partChecksumXML struct {
	algorithm *algorithm
	value     []byte
	invalid   bool // a value is malformed, or there are several algorithms
}

// UnmarshalXML implements xml.Unmarshaler.
func (c *partChecksumXML) UnmarshalXML(d *xml.Decoder, start xml.StartElement) error {
	var text string
	if err := d.DecodeElement(&text, &start); err != nil {
		return err
	}
	name, isChecksum := strings.CutPrefix(start.Name.Local, "Checksum")
	if a := algorithmByName(name); isChecksum && a != nil && text != "" {
		value, ok := a.parse(text)
		c.invalid = c.invalid || !ok || c.algorithm != nil && c.algorithm != a
		c.algorithm, c.value = a, value
	}
	return nil
}

type completeXML struct {
	XMLName xml.Name          `xml:"CompleteMultipartUpload"`
	Parts   []completePartXML `xml:"Part"`
}

// checksum returns the checksum that is given for a part, if any.
func (p *completePartXML) checksum() (*algorithm, []byte, error) {
	if p.Checksum.invalid {
		return nil, nil, apierr.Errorf(apierr.InvalidPart, "The checksum of part %d is not one valid value.", p.Number)
	}
	return p.Checksum.algorithm, p.Checksum.value, nil
}
