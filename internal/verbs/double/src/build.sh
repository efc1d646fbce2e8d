#!/bin/sh
# build.sh FOLDER: builds the emulated device (mlx5-device.so) and its wrapper (with-device) into FOLDER.
set -eu
src=$(dirname "$0")
out=${1:?usage: build.sh FOLDER}
mkdir -p "$out"
# Every test binary builds the device. One translation unit parses the system headers only once.
for file in "$src"/*.c; do
	printf '#include "%s"\n' "${file##*/}"
done | ${CC:-cc} -std=gnu11 -D_GNU_SOURCE -U_FORTIFY_SOURCE -Og -g -Wall -Wextra -Werror -fno-strict-aliasing -fvisibility=hidden \
	-fPIC -shared -pthread -iquote "$src" -o "$out/mlx5-device.so" -x c - -ldl
install -m 755 "$src/with-device" "$out/with-device"
