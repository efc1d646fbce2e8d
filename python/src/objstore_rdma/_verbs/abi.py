"""The C interface of libibverbs and libmlx5, which is the same on amd64 and arm64.

Constants, fields and functions have their C names; `skipped` covers fields that are not used.
tests/unit/test_abi.py compares all of them with the headers, and finds each C structure by the
docstring here.
"""

from ctypes import (
    CFUNCTYPE,
    Structure,
    c_bool,
    c_char,
    c_int,
    c_size_t,
    c_uint,
    c_uint8,
    c_uint16,
    c_uint32,
    c_uint64,
    c_void_p,
)

IBV_TRANSPORT_IB = 0
IBV_PORT_ACTIVE = 4
IBV_LINK_LAYER_ETHERNET = 2
IBV_QPF_GRH_REQUIRED = 1
IBV_FORK_ENABLED = 1
IBV_FORK_UNNEEDED = 2
IBV_ACCESS_LOCAL_WRITE = 1 << 0
IBV_ACCESS_REMOTE_WRITE = 1 << 1
IBV_ACCESS_REMOTE_READ = 1 << 2
IBV_ACCESS_RELAXED_ORDERING = 1 << 20
IBV_QPT_RC = 2
IBV_QPT_DRIVER = 255
IBV_QPS_INIT = 1
IBV_QPS_RTR = 2
IBV_QPS_RTS = 3
IBV_QP_INIT_ATTR_PD = 1 << 0
IBV_QP_STATE = 1 << 0
IBV_QP_ACCESS_FLAGS = 1 << 3
IBV_QP_PKEY_INDEX = 1 << 4
IBV_QP_PORT = 1 << 5
IBV_QP_AV = 1 << 7
IBV_QP_PATH_MTU = 1 << 8
IBV_QP_TIMEOUT = 1 << 9
IBV_QP_RETRY_CNT = 1 << 10
IBV_QP_RNR_RETRY = 1 << 11
IBV_QP_RQ_PSN = 1 << 12
IBV_QP_MAX_QP_RD_ATOMIC = 1 << 13
IBV_QP_MIN_RNR_TIMER = 1 << 15
IBV_QP_SQ_PSN = 1 << 16
IBV_QP_MAX_DEST_RD_ATOMIC = 1 << 17
IBV_QP_DEST_QPN = 1 << 20
IBV_WR_RDMA_WRITE = 0
IBV_WR_RDMA_READ = 4
IBV_WC_SUCCESS = 0
IBV_WC_REM_ACCESS_ERR = 10
IBV_WC_REM_OP_ERR = 11
IBV_WC_WITH_IMM = 1 << 1
MLX5DV_QP_INIT_ATTR_MASK_DC = 1 << 1
MLX5DV_DCTYPE_DCT = 1

GID = c_uint64 * 2  # union ibv_gid is aligned to 8 bytes


class Device(Structure):
    """The start of struct ibv_device."""

    _fields_ = (
        ("_ops", c_void_p * 2),
        ("node_type", c_int),
        ("transport_type", c_int),
        ("name", c_char * 64),
        ("dev_name", c_char * 64),
        ("dev_path", c_char * 256),
        ("ibdev_path", c_char * 256),
    )


class ContextOps(Structure):
    """The start of struct ibv_context_ops."""

    _fields_ = (
        ("skipped_1", c_void_p * 11),
        ("poll_cq", c_void_p),
        ("skipped_2", c_void_p * 13),
        ("post_send", c_void_p),
        ("post_recv", c_void_p),
    )


class Context(Structure):
    """The start of struct ibv_context."""

    _fields_ = (("device", c_void_p), ("ops", ContextOps))


class DeviceAttr(Structure):
    """All of struct ibv_device_attr."""

    _fields_ = (
        ("skipped_1", c_uint64 * 18),
        ("max_qp_rd_atom", c_int),
        ("skipped_2", c_uint8 * 79),
        ("phys_port_cnt", c_uint8),
    )


class PortAttr(Structure):
    """The start of struct ibv_port_attr."""

    _fields_ = (
        ("state", c_int),
        ("max_mtu", c_int),
        ("active_mtu", c_int),
        ("gid_tbl_len", c_int),
        ("skipped_1", c_uint32 * 4),
        ("pkey_tbl_len", c_uint16),
        ("lid", c_uint16),
        ("skipped_2", c_uint8 * 7),
        ("active_width", c_uint8),
        ("active_speed", c_uint8),
        ("phys_state", c_uint8),
        ("link_layer", c_uint8),
        ("flags", c_uint8),
        ("port_cap_flags2", c_uint16),
    )


class MR(Structure):
    """All of struct ibv_mr."""

    _fields_ = (
        ("context", c_void_p),
        ("pd", c_void_p),
        ("addr", c_void_p),
        ("length", c_size_t),
        ("handle", c_uint32),
        ("lkey", c_uint32),
        ("rkey", c_uint32),
    )


class QP(Structure):
    """The start of struct ibv_qp."""

    _fields_ = (("skipped", c_void_p * 6), ("handle", c_uint32), ("qp_num", c_uint32))


class SRQAttr(Structure):
    """All of struct ibv_srq_attr."""

    _fields_ = (("max_wr", c_uint32), ("max_sge", c_uint32), ("srq_limit", c_uint32))


class SRQInitAttr(Structure):
    """All of struct ibv_srq_init_attr."""

    _fields_ = (("srq_context", c_void_p), ("attr", SRQAttr))


class QPCap(Structure):
    """All of struct ibv_qp_cap."""

    _fields_ = (
        ("max_send_wr", c_uint32),
        ("max_recv_wr", c_uint32),
        ("max_send_sge", c_uint32),
        ("max_recv_sge", c_uint32),
        ("max_inline_data", c_uint32),
    )


class QPInitAttr(Structure):
    """All of struct ibv_qp_init_attr."""

    _fields_ = (
        ("qp_context", c_void_p),
        ("send_cq", c_void_p),
        ("recv_cq", c_void_p),
        ("srq", c_void_p),
        ("cap", QPCap),
        ("qp_type", c_int),
        ("sq_sig_all", c_int),
    )


class QPInitAttrEx(Structure):
    """All of struct ibv_qp_init_attr_ex."""

    _fields_ = (
        ("qp_context", c_void_p),
        ("send_cq", c_void_p),
        ("recv_cq", c_void_p),
        ("srq", c_void_p),
        ("cap", QPCap),
        ("qp_type", c_int),
        ("sq_sig_all", c_int),
        ("comp_mask", c_uint32),
        ("pd", c_void_p),
        ("skipped", c_uint64 * 8),
    )


class DCInitAttr(Structure):
    """All of struct mlx5dv_dc_init_attr."""

    _fields_ = (("dc_type", c_int), ("dct_access_key", c_uint64))


class DirectQPInitAttr(Structure):
    """All of struct mlx5dv_qp_init_attr."""

    _fields_ = (
        ("comp_mask", c_uint64),
        ("create_flags", c_uint32),
        ("dc_init_attr", DCInitAttr),
        ("send_ops_flags", c_uint64),
    )


class GlobalRoute(Structure):
    """All of struct ibv_global_route."""

    _fields_ = (
        ("dgid", GID),
        ("flow_label", c_uint32),
        ("sgid_index", c_uint8),
        ("hop_limit", c_uint8),
        ("traffic_class", c_uint8),
    )


class AHAttr(Structure):
    """All of struct ibv_ah_attr."""

    _fields_ = (
        ("grh", GlobalRoute),
        ("dlid", c_uint16),
        ("sl", c_uint8),
        ("src_path_bits", c_uint8),
        ("static_rate", c_uint8),
        ("is_global", c_uint8),
        ("port_num", c_uint8),
    )


class QPAttr(Structure):
    """All of struct ibv_qp_attr."""

    _fields_ = (
        ("qp_state", c_int),
        ("cur_qp_state", c_int),
        ("path_mtu", c_int),
        ("path_mig_state", c_int),
        ("qkey", c_uint32),
        ("rq_psn", c_uint32),
        ("sq_psn", c_uint32),
        ("dest_qp_num", c_uint32),
        ("qp_access_flags", c_uint32),
        ("cap", QPCap),
        ("ah_attr", AHAttr),
        ("alt_ah_attr", AHAttr),
        ("pkey_index", c_uint16),
        ("skipped_1", c_uint8 * 4),
        ("max_rd_atomic", c_uint8),
        ("max_dest_rd_atomic", c_uint8),
        ("min_rnr_timer", c_uint8),
        ("port_num", c_uint8),
        ("timeout", c_uint8),
        ("retry_cnt", c_uint8),
        ("rnr_retry", c_uint8),
        ("skipped_2", c_uint8 * 7),
    )


class SGE(Structure):
    """All of struct ibv_sge."""

    _fields_ = (("addr", c_uint64), ("length", c_uint32), ("lkey", c_uint32))


class SendWR(Structure):
    """All of struct ibv_send_wr."""

    _fields_ = (
        ("wr_id", c_uint64),
        ("next", c_void_p),
        ("sg_list", c_void_p),
        ("num_sge", c_int),
        ("opcode", c_int),
        ("send_flags", c_uint),
        ("imm_data", c_uint32),
        ("wr.rdma.remote_addr", c_uint64),
        ("wr.rdma.rkey", c_uint32),
        ("skipped", c_uint64 * 9),
    )


class RecvWR(Structure):
    """All of struct ibv_recv_wr."""

    _fields_ = (("wr_id", c_uint64), ("next", c_void_p), ("sg_list", c_void_p), ("num_sge", c_int))


class Completion(Structure):
    """All of struct ibv_wc."""

    _fields_ = (
        ("wr_id", c_uint64),
        ("status", c_int),
        ("opcode", c_int),
        ("vendor_err", c_uint32),
        ("byte_len", c_uint32),
        ("imm_data", c_uint32),
        ("qp_num", c_uint32),
        ("src_qp", c_uint32),
        ("wc_flags", c_uint32),
        ("skipped", c_uint64),
    )


# The result and the parameters of each function.
FUNCTIONS = {
    "ibv_get_device_list": (c_void_p, (c_void_p,)),
    "ibv_free_device_list": (None, (c_void_p,)),
    "ibv_open_device": (c_void_p, (c_void_p,)),
    "ibv_close_device": (c_int, (c_void_p,)),
    "ibv_query_device": (c_int, (c_void_p, c_void_p)),
    "ibv_query_port": (c_int, (c_void_p, c_uint8, c_void_p)),
    "ibv_query_gid": (c_int, (c_void_p, c_uint8, c_int, c_void_p)),
    "ibv_query_pkey": (c_int, (c_void_p, c_uint8, c_int, c_void_p)),
    "ibv_is_fork_initialized": (c_int, ()),
    "ibv_alloc_pd": (c_void_p, (c_void_p,)),
    "ibv_dealloc_pd": (c_int, (c_void_p,)),
    "ibv_reg_mr_iova": (c_void_p, (c_void_p, c_void_p, c_size_t, c_uint64, c_int)),
    "ibv_reg_mr_iova2": (c_void_p, (c_void_p, c_void_p, c_size_t, c_uint64, c_uint)),
    "ibv_reg_dmabuf_mr": (c_void_p, (c_void_p, c_uint64, c_size_t, c_uint64, c_int, c_int)),
    "ibv_dereg_mr": (c_int, (c_void_p,)),
    "ibv_create_cq": (c_void_p, (c_void_p, c_int, c_void_p, c_void_p, c_int)),
    "ibv_destroy_cq": (c_int, (c_void_p,)),
    "ibv_create_srq": (c_void_p, (c_void_p, c_void_p)),
    "ibv_destroy_srq": (c_int, (c_void_p,)),
    "ibv_create_qp": (c_void_p, (c_void_p, c_void_p)),
    "ibv_modify_qp": (c_int, (c_void_p, c_void_p, c_int)),
    "ibv_destroy_qp": (c_int, (c_void_p,)),
    "mlx5dv_is_supported": (c_bool, (c_void_p,)),
    "mlx5dv_create_qp": (c_void_p, (c_void_p, c_void_p, c_void_p)),
}

# These are inline functions, which call through ContextOps.
PollCQ = CFUNCTYPE(c_int, c_void_p, c_int, c_void_p)
PostSend = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)
PostRecv = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)
