package limits

import (
	"net/http"
	"strings"
)

// s3AbsentCases covers the settings of features that are always off.
func s3AbsentCases() map[string]s3Case {
	cases := map[string]s3Case{"DeleteBucketOwnershipControls": {status: http.StatusNoContent}}
	const listed = "AnalyticsConfiguration IntelligentTieringConfiguration InventoryConfiguration MetricsConfiguration"
	for name := range strings.FieldsSeq(listed) {
		cases["ListBucket"+name+"s"] = s3Case{}
	}
	for name := range strings.FieldsSeq(listed + " Website MetadataConfiguration MetadataTableConfiguration") {
		cases["GetBucket"+name] = s3Case{status: http.StatusNotFound}
		cases["DeleteBucket"+name] = s3Case{status: http.StatusNoContent}
	}
	for name, root := range map[string]string{"Abac": "AbacStatus", "Logging": "BucketLoggingStatus",
		"AccelerateConfiguration": "AccelerateConfiguration",
		"DefaultStorageClass":     "DefaultStorageClassConfiguration",
		"RequestPayment":          "RequestPaymentConfiguration"} {
		cases["GetBucket"+name] = s3Case{}
		cases["PutBucket"+name] = s3Case{enlarge: withXML("<"+root+"/>", configBytes)}
	}
	return cases
}
