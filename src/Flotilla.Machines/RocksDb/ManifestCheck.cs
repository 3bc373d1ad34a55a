using System.Buffers.Binary;
using System.Text;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// Checks a RocksDB folder before it is opened, for the kinds of damage that RocksDB handles badly: without the file <c>CURRENT</c> it
/// would delete all data, and a bad record type in the <c>MANIFEST</c> can make it hang.
/// </summary>
internal static class ManifestCheck
{
    // The MANIFEST consists of blocks of records. A record is: checksum:u32  length:u16  type:u8  content.
    private const int BlockBytes = 32 << 10;
    private const int LengthOffset = 4;
    private const int TypeOffset = 6;
    private const int HeaderBytes = 7;
    private const int HighestRecordType = 4;

    /// <exception cref="DamagedRecordsException">The folder must not be opened.</exception>
    public static void Run(string folder, IDisk files)
    {
        var names = files.List();
        var block = new byte[BlockBytes];
        if (!names.Contains("CURRENT", StringComparer.Ordinal))
        {
            // RocksDB would begin a new database, and delete any data (SST) files as unused.
            Require(!names.Any(static name => name.EndsWith(".sst", StringComparison.Ordinal)), "the file CURRENT is missing");
            return;
        }

        // The file CURRENT holds the name of the MANIFEST.
        using var current = files.Open("CURRENT");
        var name = Encoding.ASCII.GetString(block, 0, current.Read(0, block)).TrimEnd('\n');
        Require(names.Contains(name, StringComparer.Ordinal), "the file CURRENT names no MANIFEST that is there");
        using var manifest = files.Open(name);

        // Check the type of each record, one block at a time.
        var blockStart = 0L;
        var length = manifest.Read(blockStart, block);
        while (length > 0)
        {
            var recordStart = 0;
            while (recordStart + HeaderBytes <= length)
            {
                // With some unknown types, RocksDB's open never returns.
                var isKnownType = block[recordStart + TypeOffset] <= HighestRecordType;
                Require(isKnownType, $"{name} has a record of an unknown type at offset {blockStart + recordStart}");
                var contentBytes = BinaryPrimitives.ReadUInt16LittleEndian(block.AsSpan(recordStart + LengthOffset));
                recordStart += HeaderBytes + contentBytes;
            }

            blockStart += length;
            length = manifest.Read(blockStart, block);
        }

        void Require(bool holds, string otherwise)
        {
            if (!holds)
            {
                throw RocksErrors.Damaged(folder, otherwise);
            }
        }
    }
}
