"""Cuts a call into requests.

download    Reads ranges of one version, as read_plan groups them.
batch_plan  Spreads a batch over requests, each of which batch sends.
upload      Stores buffers as one object, as part_plan cuts them. put_many stores many objects.
spool       Keeps the writes of a stream in order. part_writer cuts them into parts.
multipart   The requests of a multipart upload. put sends the data of a part or a whole object.

object_headers checks the options of a new object, and checksum computes its CRC.
"""
