using System.Buffers.Binary;
using System.Text;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Finds the damage that RocksDB does not survive when it opens a folder.</summary>
internal static class ManifestCheck
{
    // A record of a block: checksum:u32  length:u16  type:u8  content.
    private const int BlockBytes = 32 << 10;
    private const int HeadBytes = 7;
    private const int LastType = 4;

    /// <exception cref="DamagedRecordsException">The folder must not be opened.</exception>
    public static void Run(string folder, IDisk files)
    {
        var (names, block) = (files.List(), new byte[BlockBytes]);
        if (!names.Contains("CURRENT", StringComparer.Ordinal))
        {
            // RocksDB would begin a new database, and delete these as unused.
            Require(!names.Any(static name => name.EndsWith(".sst", StringComparison.Ordinal)), "the file CURRENT is missing");
            return;
        }

        using var current = files.Open("CURRENT");
        var name = Encoding.ASCII.GetString(block, 0, current.Read(0, block)).TrimEnd('\n');
        Require(names.Contains(name, StringComparer.Ordinal), "the file CURRENT names no MANIFEST that is there");
        using var manifest = files.Open(name);
        for (var offset = 0L; manifest.Read(offset, block) is > 0 and var length; offset += length)
        {
            for (var at = 0; at + HeadBytes <= length; at += HeadBytes + BinaryPrimitives.ReadUInt16LittleEndian(block.AsSpan(at + 4)))
            {
                // With some of these types, RocksDB's open never returns.
                Require(block[at + HeadBytes - 1] <= LastType, $"{name} has a record of an unknown type at offset {offset + at}");
            }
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
