package verbs

// What the dynamically connected transport needs of the C interface besides layout.go: libibverbs' extended queue
// pairs, and libmlx5's direct verbs (MLX5_1.0 to 1.10, rdma-core 28 and later). Equal on amd64 and arm64;
// dclayout_test.go compares all of it with the headers.
const (
	ctxDevice = 0 // struct ibv_context

	// struct ibv_qp_ex
	exWRID      = 168
	exWRFlags   = 176
	exRDMARead  = 216
	exRDMAWrite = 224
	exSetSGE    = 304
	exStart     = 320
	exComplete  = 328

	// struct mlx5dv_qp_ex
	dvSetDCAddr = 8

	// struct ibv_qp_init_attr_ex; its cap is laid out as that of ibv_qp_init_attr
	sizeQPInitAttrEx = 136
	exInitSendCQ     = 8
	exInitRecvCQ     = 16
	exInitSRQ        = 24
	exInitCap        = 32
	exInitQPType     = 52
	exInitMask       = 60
	exInitPD         = 64
	exInitSendOps    = 128
	qpTypeDriver     = 255
	exMaskPD         = 1 << 0
	exMaskSendOps    = 1 << 6
	exOpsWrite       = 1 << 0
	exOpsRead        = 1 << 4

	// struct mlx5dv_qp_init_attr
	sizeDVInitAttr   = 40
	dvInitMask       = 0
	dvInitFlags      = 8
	dvInitDCType     = 16
	dvInitKey        = 24
	dvMaskFlags      = 1 << 0
	dvMaskDC         = 1 << 1
	dvTypeDCT        = 1
	dvTypeDCI        = 2
	dvNoScatterToCQE = 1 << 3
	sizeSRQInitAttr  = 24
	srqInitWR        = 8
	srqInitSGE       = 12
	sizeAHAttr       = 32
)
