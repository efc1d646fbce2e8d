package verbs

// Sizes, offsets and values of the C interface of libibverbs, as the genuine headers of rdma-core 44 give them for
// amd64 and arm64 (equal: both are LP64 and align alike). They are part of the library's stable ABI (IBVERBS_1.1).
// layout_test.go compiles a probe against the headers that are installed and compares every one of them.
const (
	// struct ibv_context, and in it the table of calls that have no exported symbol
	ctxPollCQ      = 96
	ctxReqNotifyCQ = 104
	ctxPostSend    = 208
	ctxPostRecv    = 216
	ctxAsyncFD     = 268
	ctxVectors     = 272

	// struct ibv_device
	deviceTransport = 20

	// struct ibv_device_attr
	sizeDeviceAttr     = 232
	devFirmware        = 0
	devFirmwareLen     = 64
	devMaxMRSize       = 80
	devPageSizeCap     = 88
	devVendorID        = 96
	devVendorPart      = 100
	devMaxQP           = 108
	devMaxQPWR         = 112
	devMaxSGE          = 120
	devMaxSGERead      = 124
	devMaxCQ           = 128
	devMaxCQE          = 132
	devMaxMR           = 136
	devMaxPD           = 140
	devMaxQPRdAtom     = 144
	devMaxQPInitRdAtom = 156
	devPorts           = 227

	// struct ibv_port_attr (the library's exported call fills it up to and with flags)
	sizePortAttr  = 52 // through port_cap_flags2; newer headers append fields
	portState     = 0
	portMaxMTU    = 4
	portActiveMTU = 8
	portGIDLen    = 12
	portMaxMsg    = 20
	portPKeyLen   = 32
	portLID       = 34
	portSMLID     = 36
	portLMC       = 38
	portSMSL      = 40
	portWidth     = 43
	portSpeed     = 44
	portLinkLayer = 46
	portFlags     = 47
	portNeedsGRH  = 1
	portActive    = 4

	// struct ibv_gid_entry
	sizeGIDEntry = 32
	gidValue     = 0
	gidIndex     = 16
	gidPort      = 20
	gidType      = 24
	gidIfindex   = 28

	// struct ibv_mr, ibv_comp_channel, ibv_cq, ibv_qp
	mrLKey    = 36
	mrRKey    = 40
	channelFD = 8
	cqCQE     = 28
	qpNum     = 52

	// struct ibv_async_event
	sizeAsyncEvent = 16
	eventElement   = 0
	eventType      = 8

	// struct ibv_wc
	sizeWC     = 48
	wcID       = 0
	wcStatus   = 8
	wcOpcode   = 12
	wcVendor   = 16
	wcBytes    = 20
	wcImm      = 24
	wcQPN      = 28
	wcFlags    = 36
	wcWithImm  = 2
	wcOpRecv   = 128
	wcOpRecvWI = 129

	// struct ibv_sge
	sizeSGE   = 16
	sgeAddr   = 0
	sgeLength = 8
	sgeLKey   = 12

	// struct ibv_send_wr and ibv_recv_wr
	sizeSendWR   = 128
	sizeRecvWR   = 32
	wrID         = 0
	wrNext       = 8
	wrSGList     = 16
	wrNumSGE     = 24
	wrOpcode     = 28
	wrFlags      = 32
	wrImm        = 36
	wrRemoteAddr = 40
	wrRKey       = 48

	// struct ibv_qp_init_attr
	sizeQPInitAttr = 64
	initSendCQ     = 8
	initRecvCQ     = 16
	initCap        = 32 // struct ibv_qp_cap: five uint32
	initQPType     = 52
	initSigAll     = 56
	qpTypeRC       = 2
	capSendWR      = 0
	capRecvWR      = 4
	capSendSGE     = 8
	capRecvSGE     = 12

	// struct ibv_qp_attr, and in it ibv_ah_attr with ibv_global_route
	sizeQPAttr      = 144
	attrState       = 0
	attrPathMTU     = 8
	attrRQPSN       = 20
	attrSQPSN       = 24
	attrDestQPN     = 28
	attrAccess      = 32
	attrAH          = 56
	attrPKeyIndex   = 120
	attrMaxRdAtomic = 126
	attrMaxDestRd   = 127
	attrMinRNR      = 128
	attrPort        = 129
	attrTimeout     = 130
	attrRetry       = 131
	attrRNRRetry    = 132
	ahDGID          = 0
	ahFlowLabel     = 16
	ahSGIDIndex     = 20
	ahHopLimit      = 21
	ahTrafficClass  = 22
	ahDLID          = 24
	ahSL            = 26
	ahIsGlobal      = 29
	ahPort          = 30
	maskState       = 1 << 0
	maskAccess      = 1 << 3
	maskPKeyIndex   = 1 << 4
	maskPort        = 1 << 5
	maskAV          = 1 << 7
	maskPathMTU     = 1 << 8
	maskTimeout     = 1 << 9
	maskRetry       = 1 << 10
	maskRNRRetry    = 1 << 11
	maskRQPSN       = 1 << 12
	maskMaxRdAtomic = 1 << 13
	maskMinRNR      = 1 << 15
	maskSQPSN       = 1 << 16
	maskMaxDestRd   = 1 << 17
	maskDestQPN     = 1 << 20
	flagSignaled    = 1 << 1
	accessLocal     = 1 << 0
	accessRemoteW   = 1 << 1
	accessRemoteR   = 1 << 2
	accessRelaxed   = 1 << 20
	opWrite         = 0
	opWriteImm      = 1
	opSend          = 2
	opSendImm       = 3
	opRead          = 4
	transportIB     = 0
	transportIWARP  = 1
	linkUnspecified = 0
	linkInfiniBand  = 1
	linkEthernet    = 2
	gidTypeIB       = 0
	gidTypeRoCEv1   = 1
	gidTypeRoCEv2   = 2
)
