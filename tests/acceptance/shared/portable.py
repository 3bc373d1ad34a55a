"""portable.py PACKAGE…: fails if a package has machine code outside a folder that names its CPU architecture."""
import re
import struct
import sys
import zipfile

ANY_PROCESSOR = 0x14C

for path in sys.argv[1:]:
    with zipfile.ZipFile(path) as package:
        for name in package.namelist():
            if name.endswith(".dll") and not re.search(r"/(linux|win)-[^/]+/", name):
                image = package.read(name)
                (header,) = struct.unpack_from("<I", image, 60)
                if struct.unpack_from("<H", image, header + 4) != (ANY_PROCESSOR,):
                    sys.exit(f"{path}: {name} runs on one CPU architecture only")
