"""A real transformers model, sharded and with tied weights."""

import json

import pytest
import torch
import torch.distributed.checkpoint as dcp
from transformers import LlamaConfig, LlamaForCausalLM

from objstore_rdma import Client, iter_weights
from objstore_rdma.checkpoint import StorageReader
from objstore_rdma.safetensors import load_into


def llama(seed, tied=True):
    torch.manual_seed(seed)
    config = LlamaConfig(
        vocab_size=1200,
        hidden_size=64,
        intermediate_size=128,
        num_hidden_layers=2,
        num_attention_heads=4,
        tie_word_embeddings=tied,
    )
    return LlamaForCausalLM(config).eval()


@torch.no_grad()
def logits(model):
    return model(torch.arange(0, 1200, 100)[None]).logits


@pytest.mark.filterwarnings("ignore:torch.distributed is")
@pytest.mark.parametrize("stored_type", [torch.float32, torch.bfloat16])
def test_a_loaded_llama_gives_the_same_outputs(cluster, bucket, tmp_path, stored_type):
    llama(0).to(stored_type).save_pretrained(tmp_path, max_shard_size="60KB")
    weight_map = json.loads((tmp_path / "model.safetensors.index.json").read_text())["weight_map"]
    assert len(set(weight_map.values())) > 2
    assert "lm_head.weight" not in weight_map
    for file in tmp_path.iterdir():
        cluster.s3.put_object(Bucket=bucket, Key=f"llama/{file.name}", Body=file.read_bytes())
    reference = LlamaForCausalLM.from_pretrained(tmp_path, dtype=torch.float32)
    for parameter in reference.parameters():
        parameter.data = parameter.data.clone()  # Rounding can depend on a mapped file's alignment.
    url, expected = f"s3://{bucket}/llama", logits(reference)
    filled, assigned, restored = llama(1), llama(2), llama(3)
    assert not torch.equal(logits(filled), expected)

    with Client(cluster.endpoints, require_rdma=True) as client:
        assert load_into(client, bucket, "llama", filled.state_dict()).unread == ()
        # Like an inference server, this model keeps the yielded tensors if their type fits.
        for name, tensor in iter_weights(url, client, read_ahead=100_000):
            assigned.get_parameter(name).data = tensor.float()
        dcp.load(dict(restored.named_parameters()), storage_reader=StorageReader(url, client))
        assert client.stats().dc_bytes >= 3 * filled.num_parameters() * stored_type.itemsize
        with pytest.raises(KeyError, match="lm_head"):
            load_into(client, bucket, "llama", llama(4, tied=False).state_dict())

    for model in (filled, assigned, restored):
        assert torch.equal(logits(model), expected)
