package lint

// longFiles may have more than maxFileLines, for the reason given.
func longFiles() map[string]string { return map[string]string{} }

// longFunctions may have more than maxFunctionLines, by "path:name", for the reason given.
func longFunctions() map[string]string {
	return map[string]string{
		"s3/table.go:operations": "the operation table: one row for each S3 operation",
	}
}

// sleepingTests may sleep, by "folder:function", for the reason given.
func sleepingTests() map[string]string {
	const latency = "the fake device's latency is the condition under test"
	const pace = "the client's pace on a real socket is the condition under test"
	return map[string]string{
		"e2e/crowd:wait":       "the speed of a client is the condition under test",
		"e2e/s3rdma:abandoned": "no event shows that the orders of a lost gateway have expired",
		"e2e/s3rdma:cpuRate":   "the interval of a measurement",
		"e2e/s3rdma:TestTwoRailsCarryBurstsWithoutReconnecting": "the idle time between bursts is the fault",
		"internal/wire:TestRequestsInFlightAreBoundedInBytes":   "no event shows that a socket is not being read",
		"internal/wire:carry":                                  latency,
		"shard/rdma:execute":                                   latency,
		"shard/rdma:TestInFlightBytesNeverExceedTheBudget":     latency,
		"shard/rdma:TestOneReaderOfThreeSendersKeepsItsBudget": latency,

		"e2e/console:Read":        pace,
		"e2e/softroce/guest:Read": pace,
		"internal/edge/pace:TestBodiesArriveIntactUnderRandomPauses":                  pace,
		"internal/edge/pace:TestAClientThatBreaksALimitIsReset":                       pace,
		"internal/edge/pace:TestASlowClientWithinTheLimitsFinishes":                   pace,
		"internal/edge/pace:TestAClosingConnectionWaitsWhileItsClientReads":           pace,
		"node/internal/network/httpserver:TestAClosingConnectionSendsItsLastResponse": pace,
	}
}

// unreadSettings are fields of config.Settings that no selector outside internal/config names, for the reason given.
func unreadSettings() map[string]string {
	return map[string]string{}
}

// removedSettings may be named although no process accepts them, each for its reason.
func removedSettings() map[string]string {
	const why = "the refusal and the changelog give the upgrade step"
	return map[string]string{"OBJ_GC_PERCENT": why, "OBJ_S3_RDMA_HOP_LIMIT": why}
}
