package s3

import (
	"encoding/xml"
	"net/http"

	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/s3/apierr"
)

type lockConfigXML struct {
	XMLName xml.Name `xml:"ObjectLockConfiguration"`
	Enabled string   `xml:"ObjectLockEnabled"`
	Rules   []struct {
		Defaults []defaultRetentionXML `xml:"DefaultRetention"`
		Other    []unknownXML          `xml:",any"`
	} `xml:"Rule"`
	Other []unknownXML `xml:",any"`
}

type defaultRetentionXML struct {
	Mode  string       `xml:"Mode"`
	Days  *int64       `xml:"Days"`
	Years *int64       `xml:"Years"`
	Other []unknownXML `xml:",any"`
}

func (in *lockConfigXML) config() (metadata.LockConfig, error) {
	if err := refuseUnknown("ObjectLockConfiguration", in.Other); err != nil {
		return metadata.LockConfig{}, err
	}
	switch {
	case in.Enabled != "Enabled":
		return metadata.LockConfig{}, apierr.Errorf(apierr.MalformedXML, "ObjectLockEnabled must be Enabled. Object lock cannot be disabled.")
	case len(in.Rules) == 0:
		return metadata.LockConfig{Enabled: true}, nil
	case len(in.Rules) > 1 || len(in.Rules[0].Defaults) != 1:
		return metadata.LockConfig{}, apierr.Errorf(apierr.MalformedXML, "An object lock configuration can have one Rule, with one DefaultRetention.")
	}
	if err := refuseUnknown("Rule", in.Rules[0].Other); err != nil {
		return metadata.LockConfig{}, err
	}
	return in.Rules[0].Defaults[0].config()
}

func (in *defaultRetentionXML) config() (metadata.LockConfig, error) {
	if err := refuseUnknown("DefaultRetention", in.Other); err != nil {
		return metadata.LockConfig{}, err
	}
	c := metadata.LockConfig{Enabled: true, Mode: parseRetentionMode(in.Mode)}
	switch {
	case c.Mode == metadata.NoRetention || (in.Days == nil) == (in.Years == nil):
		return c, apierr.Errorf(apierr.MalformedXML, "DefaultRetention needs a Mode of GOVERNANCE or COMPLIANCE, and either Days or Years.")
	case in.Days != nil && *in.Days >= 1 && *in.Days <= metadata.MaxRetentionDays:
		c.Days = uint32(*in.Days)
	case in.Years != nil && *in.Years >= 1 && *in.Years <= metadata.MaxRetentionYears:
		c.Years = uint32(*in.Years)
	default:
		return c, apierr.Errorf(apierr.InvalidRetentionPeriod, "The default retention must be 1 to %d days or 1 to %d years.", metadata.MaxRetentionDays, metadata.MaxRetentionYears)
	}
	return c, nil
}

func putLockConfiguration(q *request) error {
	var in lockConfigXML
	if err := q.readRequiredXML(MaxConfigXML, true, &in); err != nil {
		return err
	}
	config, err := in.config()
	if err != nil {
		return err
	}
	err = q.configureBucket(metadata.SetLock, metadata.BucketSettings{Lock: config})
	if oerr.Is(err, oerr.InvalidBucketState) {
		return apierr.Errorf(apierr.InvalidBucketState, "Object lock needs versioning. Enable versioning on the bucket first.")
	}
	if err != nil {
		return err
	}
	return q.sendEmpty(http.StatusOK)
}

// lockConfig returns the object lock configuration of the request's bucket.
func (q *request) lockConfig() (metadata.LockConfig, error) {
	status, err := q.bucketStatus()
	return status.Settings.Lock, err
}

func getLockConfiguration(q *request) error {
	config, err := q.lockConfig()
	if err != nil {
		return err
	}
	if !config.Enabled {
		return apierr.New(apierr.ObjectLockConfigurationNotFound)
	}
	x := newXML()
	x.raw("<ObjectLockConfiguration" + xmlNS + "><ObjectLockEnabled>Enabled</ObjectLockEnabled>")
	if config.Mode != metadata.NoRetention {
		x.raw("<Rule><DefaultRetention>")
		x.elem("Mode", retentionModeName(config.Mode))
		if config.Days > 0 {
			x.int("Days", int64(config.Days))
		} else {
			x.int("Years", int64(config.Years))
		}
		x.raw("</DefaultRetention></Rule>")
	}
	x.close("ObjectLockConfiguration")
	return q.sendXML(http.StatusOK, x)
}
