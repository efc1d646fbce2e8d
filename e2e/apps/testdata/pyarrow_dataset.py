"""Writes, reads and overwrites a partitioned Parquet dataset, then copies its files to ./downloaded."""

import os
import random
import sys

import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq
from pyarrow import fs

endpoint, bucket = sys.argv[1:]
s3 = fs.S3FileSystem(endpoint_override=endpoint)
root = f"{bucket}/dataset"

# The first partition exceeds pyarrow's part size of 10 MiB.
cities = ["Oslo"] * 12_000 + ["New York", "Köln", "a+b"] * 100
rng = random.Random(1)
table = pa.table({"id": range(len(cities)), "data": [rng.randbytes(1024) for _ in cities], "city": cities})


def read(condition: ds.Expression | None = None) -> pa.Table:
    dataset = ds.dataset(root, filesystem=s3, partitioning="hive")
    assert len(dataset.files) == 4, dataset.files
    return dataset.to_table(filter=condition).sort_by("id")


pq.write_to_dataset(table, root, partition_cols=["city"], filesystem=s3)
assert read().equals(table)

new_york = ds.field("city") == "New York"
replacement = table.filter(new_york).slice(0, 10)
pq.write_to_dataset(replacement, root, partition_cols=["city"], filesystem=s3, existing_data_behavior="delete_matching")
assert read(new_york).equals(replacement)

pq.write_table(replacement, f"{bucket}/scratch/a b+c", filesystem=s3)
s3.move(f"{bucket}/scratch/a b+c", f"{bucket}/scratch/moved")
assert pq.read_table(f"{bucket}/scratch/moved", filesystem=s3).equals(replacement)
s3.delete_dir(f"{bucket}/scratch")
assert s3.get_file_info(f"{bucket}/scratch").type == fs.FileType.NotFound

fs.copy_files(root, os.path.abspath("downloaded"), source_filesystem=s3)
