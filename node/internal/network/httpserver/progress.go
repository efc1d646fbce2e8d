package httpserver

import (
	"objstore/internal/edge/meter"
	"objstore/s3"
)

var _ s3.DataObserver = s3Metrics{}

// ObserveReceived implements s3.DataObserver.
func (s s3Metrics) ObserveReceived(bytes int) { s.m.Meter().Add(meter.HTTPReceived, uint64(bytes)) }

// ObserveSent implements s3.DataObserver.
func (s s3Metrics) ObserveSent(bytes int) { s.m.Meter().Add(meter.HTTPSent, uint64(bytes)) }
