package verbs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"testing"

	"objstore/internal/test/testenv"
)

func directLayout() []layoutEntry {
	const ex, dv, srq = "struct ibv_qp_init_attr_ex", "struct mlx5dv_qp_init_attr", "struct ibv_srq_init_attr"
	return []layoutEntry{
		{"ctxDevice", ctxDevice, "offsetof(struct ibv_context, device)"},
		{"exWRID", exWRID, "offsetof(struct ibv_qp_ex, wr_id)"},
		{"exWRFlags", exWRFlags, "offsetof(struct ibv_qp_ex, wr_flags)"},
		{"exRDMARead", exRDMARead, "offsetof(struct ibv_qp_ex, wr_rdma_read)"},
		{"exRDMAWrite", exRDMAWrite, "offsetof(struct ibv_qp_ex, wr_rdma_write)"},
		{"exSetSGE", exSetSGE, "offsetof(struct ibv_qp_ex, wr_set_sge)"},
		{"exStart", exStart, "offsetof(struct ibv_qp_ex, wr_start)"},
		{"exComplete", exComplete, "offsetof(struct ibv_qp_ex, wr_complete)"},
		{"dvSetDCAddr", dvSetDCAddr, "offsetof(struct mlx5dv_qp_ex, wr_set_dc_addr)"},
		{"sizeQPInitAttrEx", sizeQPInitAttrEx, "sizeof(" + ex + ")"},
		{"exInitSendCQ", exInitSendCQ, "offsetof(" + ex + ", send_cq)"},
		{"exInitRecvCQ", exInitRecvCQ, "offsetof(" + ex + ", recv_cq)"},
		{"exInitSRQ", exInitSRQ, "offsetof(" + ex + ", srq)"},
		{"exInitCap", exInitCap, "offsetof(" + ex + ", cap)"},
		{"exInitQPType", exInitQPType, "offsetof(" + ex + ", qp_type)"},
		{"exInitMask", exInitMask, "offsetof(" + ex + ", comp_mask)"},
		{"exInitPD", exInitPD, "offsetof(" + ex + ", pd)"},
		{"exInitSendOps", exInitSendOps, "offsetof(" + ex + ", send_ops_flags)"},
		{"qpTypeDriver", qpTypeDriver, "IBV_QPT_DRIVER"},
		{"exMaskPD", exMaskPD, "IBV_QP_INIT_ATTR_PD"},
		{"exMaskSendOps", exMaskSendOps, "IBV_QP_INIT_ATTR_SEND_OPS_FLAGS"},
		{"exOpsWrite", exOpsWrite, "IBV_QP_EX_WITH_RDMA_WRITE"},
		{"exOpsRead", exOpsRead, "IBV_QP_EX_WITH_RDMA_READ"},
		{"sizeDVInitAttr", sizeDVInitAttr, "sizeof(" + dv + ")"},
		{"dvInitMask", dvInitMask, "offsetof(" + dv + ", comp_mask)"},
		{"dvInitFlags", dvInitFlags, "offsetof(" + dv + ", create_flags)"},
		{"dvInitDCType", dvInitDCType, "offsetof(" + dv + ", dc_init_attr.dc_type)"},
		{"dvInitKey", dvInitKey, "offsetof(" + dv + ", dc_init_attr.dct_access_key)"},
		{"dvMaskFlags", dvMaskFlags, "MLX5DV_QP_INIT_ATTR_MASK_QP_CREATE_FLAGS"},
		{"dvMaskDC", dvMaskDC, "MLX5DV_QP_INIT_ATTR_MASK_DC"},
		{"dvTypeDCT", dvTypeDCT, "MLX5DV_DCTYPE_DCT"},
		{"dvTypeDCI", dvTypeDCI, "MLX5DV_DCTYPE_DCI"},
		{"dvNoScatterToCQE", dvNoScatterToCQE, "MLX5DV_QP_CREATE_DISABLE_SCATTER_TO_CQE"},
		{"sizeSRQInitAttr", sizeSRQInitAttr, "sizeof(" + srq + ")"},
		{"srqInitWR", srqInitWR, "offsetof(" + srq + ", attr.max_wr)"},
		{"srqInitSGE", srqInitSGE, "offsetof(" + srq + ", attr.max_sge)"},
		{"sizeAHAttr", sizeAHAttr, "sizeof(struct ibv_ah_attr)"},
	}
}

func TestDirectLayoutIsThatOfTheHeaders(t *testing.T) {
	const vendor = "/usr/include/infiniband/mlx5dv.h"
	if _, err := os.Stat(vendor); err != nil {
		testenv.Missing(t, "%v: install libibverbs-dev (scripts/test-tools does)", err)
	}
	table := directLayout()
	values, err := probe(t, []string{"cc", "-include", "stddef.h", "-include", vendor}, table)
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range table {
		if values[i] != e.have {
			t.Errorf("%s is %d, and %s is %d", e.name, e.have, e.expr, values[i])
		}
	}
}

func TestEveryDirectLayoutConstantIsCompared(t *testing.T) {
	compared := map[string]bool{}
	for _, e := range directLayout() {
		compared[e.name] = true
	}
	file, err := parser.ParseFile(token.NewFileSet(), "dclayout.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range file.Decls {
		for _, s := range d.(*ast.GenDecl).Specs {
			for _, name := range s.(*ast.ValueSpec).Names {
				if !compared[name.Name] {
					t.Errorf("%s is in dclayout.go and not in directLayout", name.Name)
				}
			}
		}
	}
}
