package httpserver

import "objstore/internal/edge/meter"

// ObserveReceived implements s3.Metrics.
func (s s3Metrics) ObserveReceived(bytes int) { s.m.Meter().Add(meter.HTTPReceived, uint64(bytes)) }

// ObserveSent implements s3.Metrics.
func (s s3Metrics) ObserveSent(bytes int) { s.m.Meter().Add(meter.HTTPSent, uint64(bytes)) }
