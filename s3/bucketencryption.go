package s3

import (
	"cmp"
	"encoding/xml"
	"net/http"
	"strings"

	"objstore/metadata"
	"objstore/s3/apierr"
)

type encryptionConfigXML struct {
	XMLName xml.Name            `xml:"ServerSideEncryptionConfiguration"`
	Rules   []encryptionRuleXML `xml:"Rule"`
	Other   []unknownXML        `xml:",any"`
}

type encryptionRuleXML struct {
	Defaults  []encryptionDefaultXML `xml:"ApplyServerSideEncryptionByDefault"`
	BucketKey bool                   `xml:"BucketKeyEnabled"`
	Blocked   struct {
		Types []string     `xml:"EncryptionType"`
		Other []unknownXML `xml:",any"`
	} `xml:"BlockedEncryptionTypes"`
	Other []unknownXML `xml:",any"`
}

type encryptionDefaultXML struct {
	Algorithm string       `xml:"SSEAlgorithm"`
	KeyID     string       `xml:"KMSMasterKeyID"`
	Other     []unknownXML `xml:",any"`
}

func (in *encryptionConfigXML) config() (c metadata.DefaultEncryption, err error) {
	if len(in.Rules) != 1 {
		return c, apierr.Errorf(apierr.MalformedXML, "An encryption configuration needs exactly one Rule.")
	}
	rule := &in.Rules[0]
	if err := cmp.Or(refuseUnknown(in.XMLName.Local, in.Other), refuseUnknown("Rule", rule.Other),
		refuseUnknown("BlockedEncryptionTypes", rule.Blocked.Other)); err != nil {
		return c, err
	}
	switch {
	case len(rule.Defaults) == 1:
		if c, err = rule.Defaults[0].config(); err != nil {
			return c, err
		}
		c.BucketKeyEnabled = rule.BucketKey
	case len(rule.Defaults) > 1 || len(rule.Blocked.Types) == 0:
		return c, apierr.Errorf(apierr.MalformedXML,
			"The Rule needs one ApplyServerSideEncryptionByDefault, or BlockedEncryptionTypes.")
	}
	for _, name := range rule.Blocked.Types {
		name = strings.ToUpper(strings.TrimSpace(name))
		if len(rule.Blocked.Types) > 1 || (name != "SSE-C" && name != "NONE") {
			return c, apierr.Errorf(apierr.MalformedXML, "BlockedEncryptionTypes must be either SSE-C or NONE.")
		}
		c.BlockCustomerKeys = name == "SSE-C"
	}
	return c, nil
}

func (in *encryptionDefaultXML) config() (c metadata.DefaultEncryption, err error) {
	if err := refuseUnknown("ApplyServerSideEncryptionByDefault", in.Other); err != nil {
		return c, err
	}
	if c.Mode, err = parseSSEAlgorithm(strings.TrimSpace(in.Algorithm)); err != nil {
		return c, err
	}
	c.KeyName, err = parseKeyID(strings.TrimSpace(in.KeyID))
	if c.KeyName != "" && c.Mode != metadata.SSEKMS {
		return c, apierr.Errorf(apierr.InvalidArgument, "KMSMasterKeyID needs the SSEAlgorithm aws:kms.")
	}
	return c, err
}

func putBucketEncryption(q *request) error {
	var in encryptionConfigXML
	if err := q.readRequiredXML(MaxConfigXML, false, &in); err != nil {
		return err
	}
	config, err := in.config()
	if err != nil {
		return err
	}
	if err := q.authorizeKey(config.KeyName); err != nil {
		return err
	}
	if err := q.h.deps.Engine.SetDefaultEncryption(q.ctx(), q.bucket, config); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

func getBucketEncryption(q *request) error {
	config, err := q.h.deps.Engine.DefaultEncryption(q.ctx(), q.bucket)
	if err != nil {
		return err
	}
	if config == (metadata.DefaultEncryption{}) {
		return apierr.New(apierr.EncryptionConfigurationNotFound)
	}
	x := newXML()
	x.encryptionConfig(config)
	return q.sendXML(http.StatusOK, x)
}

func (x *xmlBuf) encryptionConfig(config metadata.DefaultEncryption) {
	x.raw("<ServerSideEncryptionConfiguration" + xmlNS + "><Rule>")
	if config.Mode != metadata.Unencrypted {
		x.open("ApplyServerSideEncryptionByDefault")
		x.elem("SSEAlgorithm", sseAlgorithm(config.Mode))
		if config.KeyName != "" {
			x.elem("KMSMasterKeyID", config.KeyName)
		}
		x.close("ApplyServerSideEncryptionByDefault")
	}
	x.bool("BucketKeyEnabled", config.BucketKeyEnabled)
	if config.BlockCustomerKeys {
		x.raw("<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>")
	}
	x.raw("</Rule></ServerSideEncryptionConfiguration>")
}

func deleteBucketEncryption(q *request) error {
	if err := q.h.deps.Engine.SetDefaultEncryption(q.ctx(), q.bucket, metadata.DefaultEncryption{}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}
