package node

import (
	"net/http"

	"objstore/admin/metrics"
	"objstore/s3/rdma"
	"objstore/s3/rdma/mover"
)

// declareSeries exports the counters of rare events before their first event, so that the dashboard and the alerts in
// deploy/ see that one too. S3 operations that are not listed here appear with their first request.
// Cluster events must not be declared: the alert ObjstoreClockOff fires when its series appears.
func declareSeries(m *metrics.Metrics) {
	for _, op := range []string{"GetObject", "BatchGetObjects", "HeadObject", "PutObject", "UploadPart", "CompleteMultipartUpload", "DeleteObject", "ListObjectsV2"} {
		for _, code := range []int{http.StatusInternalServerError, http.StatusServiceUnavailable} {
			m.DeclareS3(op, code)
		}
	}
	for _, op := range []string{"GetObject", "PutObject", "UploadPart"} {
		m.DeclareS3(op, http.StatusOK)
		for outcome, reasons := range rdmaReasons() {
			for _, reason := range reasons {
				m.DeclareS3RDMA(op, outcome, reason)
			}
		}
	}
	m.DeclareS3RDMA(rdma.OpConnect, rdma.Declined, mover.ReasonLimit)
	for _, cause := range []mover.Cause{
		mover.CauseMTU, mover.CauseNoAnswer, mover.CauseAccess, mover.CauseReceive, mover.CauseStopped, mover.CauseLate,
		mover.CausePortDown, mover.CauseWindow, mover.CauseOther,
	} {
		m.DeclareS3RDMAFailure(string(cause))
	}
}

// rdmaReasons returns the reasons of each outcome of a transfer that asks for RDMA.
func rdmaReasons() map[string][]string {
	return map[string][]string{
		rdma.Served:    {rdma.ReasonNone},
		rdma.Failed:    {rdma.ReasonNone},
		rdma.S3Error:   {rdma.ReasonNone},
		rdma.Malformed: {rdma.ReasonToken, rdma.ReasonSize, rdma.ReasonTimeout},
		rdma.Denied:    {mover.ReasonAddress, mover.ReasonNodeAddress, mover.ReasonUserNetwork, mover.ReasonOwner},
		rdma.Declined: {
			rdma.ReasonOff, rdma.ReasonNoDevice, rdma.ReasonForeignToken, rdma.ReasonForeignHeaders, rdma.ReasonBody,
			rdma.ReasonWindow, rdma.ReasonUnsigned, rdma.ReasonSigV2, rdma.ReasonRequests, rdma.ReasonBuffers, rdma.ReasonQueue,
			mover.ReasonConnection, mover.ReasonOtherNode, mover.ReasonLID, mover.ReasonProxy, mover.ReasonPenalty,
			mover.ReasonBusy, mover.ReasonStaging, mover.ReasonUnreachable, mover.ReasonPortDown, mover.ReasonLate,
			mover.ReasonSelfTest, rdma.ReasonTLSRequired,
		},
	}
}
