"""pyarrow on Parquet: s3_parquet.py write FILE, or s3_parquet.py read ENDPOINT KEY FILE COLUMN..."""
import os
import random
import sys

import pyarrow
import pyarrow.fs
import pyarrow.parquet

if sys.argv[1] == "write":
    chance = random.Random(1)
    table = pyarrow.table({f"c{n}": [chance.random() for _ in range(300_000)] for n in range(10)})
    pyarrow.parquet.write_table(table, sys.argv[2])
else:
    endpoint, key, path, *columns = sys.argv[2:]
    s3 = pyarrow.fs.S3FileSystem(endpoint_override=endpoint, region=os.environ["AWS_DEFAULT_REGION"])
    remote = pyarrow.parquet.read_table("bucket/" + key, columns=columns, filesystem=s3)
    assert remote.equals(pyarrow.parquet.read_table(path, columns=columns))
