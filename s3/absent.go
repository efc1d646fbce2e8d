package s3

import (
	"encoding/xml"
	"net/http"
	"strings"

	"objstore/s3/apierr"
)

// Tools such as Terraform read every setting of a bucket, and reset those that they manage. For a
// feature that objstore lacks, the handlers here answer as S3 does while that feature is off. They
// store nothing, and a request to turn the feature on gets 501.

const (
	absentNote = "The feature is always off."
	offNote    = "Accepts only the value that turns the feature off."
)

// getAbsent reads a setting whose absence S3 reports as an error.
func getAbsent(code apierr.Code) func(*request) error {
	return func(q *request) error {
		if err := q.needBucket(); err != nil {
			return err
		}
		return apierr.New(code)
	}
}

func deleteAbsent(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}

// listAbsent lists the configurations of a feature, which are none.
func listAbsent(root string) func(*request) error {
	return fixedSetting{root, "IsTruncated", "false"}.get
}

// fixedSetting is the only document that a setting can have: a root with at most one element.
type fixedSetting struct{ root, element, value string }

var (
	abacOff          = fixedSetting{"AbacStatus", "Status", "Disabled"}
	accelerationOff  = fixedSetting{"AccelerateConfiguration", "Status", "Suspended"}
	loggingOff       = fixedSetting{root: "BucketLoggingStatus"}
	requesterPaysOff = fixedSetting{"RequestPaymentConfiguration", "Payer", "BucketOwner"}

	// Its operations need the lifecycle actions. Nodes of format level 5 cannot parse a policy that
	// names AWS's own actions for them.
	standardClass = fixedSetting{"DefaultStorageClassConfiguration", "DefaultStorageClass", "STANDARD"}
)

func (s fixedSetting) get(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	x := newXML()
	x.raw("<" + s.root + xmlNS + ">")
	x.opt(s.element, s.value)
	x.close(s.root)
	return q.sendXML(http.StatusOK, x)
}

func (s fixedSetting) put(q *request) error {
	if err := q.needBucket(); err != nil {
		return err
	}
	in := struct {
		XMLName  xml.Name
		Elements fixedElement `xml:",any"`
	}{Elements: fixedElement(s)}
	if err := q.readRequiredXML(MaxConfigXML, false, &in); err != nil {
		return err
	}
	if in.XMLName.Local != s.root {
		return apierr.Errorf(apierr.MalformedXML, "The root element must be %s, not %s.",
			s.root, printable(in.XMLName.Local))
	}
	return q.sendEmpty(http.StatusOK)
}

// fixedElement stops decoding at the first element that differs from the setting.
type fixedElement fixedSetting

// UnmarshalXML implements xml.Unmarshaler.
func (e *fixedElement) UnmarshalXML(d *xml.Decoder, start xml.StartElement) error {
	if start.Name.Local != e.element {
		return apierr.Errorf(apierr.NotImplemented, "%s in %s is not implemented.",
			printable(start.Name.Local), e.root)
	}
	var value string
	if err := d.DecodeElement(&value, &start); err != nil {
		return err
	}
	if !strings.EqualFold(strings.TrimSpace(value), e.value) {
		return apierr.Errorf(apierr.NotImplemented, "%s %q in %s is not implemented. Only %s is.",
			e.element, printable(value), e.root, e.value)
	}
	return nil
}
