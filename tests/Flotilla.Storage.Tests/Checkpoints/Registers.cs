using System.Buffers.Binary;
using Flotilla.Machines.Disk;
using Flotilla.Raft;
using Flotilla.Storage.Checkpoints;

namespace Flotilla.Storage.Tests.Checkpoints;

/// <summary>A simple model of a replica's registers: a list of numbers. Each log record adds one, and a checkpoint holds all.</summary>
internal static class Registers
{
    public static readonly GroupId G = new(0xfeed_0000_0000_0042);
    public static readonly GroupId Other = new(7);
    public static readonly WalOptions LogOptions = new() { SegmentBytes = 4 << 10, GenerationSeed = 7 };

    public static string FileName => "feed000000000042.registers";

    /// <summary>Appends a record that adds a number. The next sync makes it durable.</summary>
    public static ulong Append(Wal wal, ulong value, GroupId? group = null)
    {
        var blob = new byte[8 + (int)(value % 40)];
        BinaryPrimitives.WriteUInt64LittleEndian(blob, value);
        return wal.AppendRegisters(group ?? G, blob);
    }

    public static void Append(Wal wal, ulong from, ulong to)
    {
        for (var value = from; value <= to; value++)
        {
            _ = Append(wal, value);
            wal.Sync();
        }
    }

    public static CheckpointInfo Write(
        CheckpointStore store, ulong through, IEnumerable<ulong> values, GroupId? group = null, int valuesInBlock = 3)
    {
        using var writer = store.Create(group ?? G, through);
        foreach (var block in values.Chunk(valuesInBlock))
        {
            var bytes = new byte[8 * block.Length];
            for (var i = 0; i < block.Length; i++)
            {
                BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(8 * i), block[i]);
            }

            writer.Append(bytes);
        }

        return writer.Complete();
    }

    public static CheckpointInfo Write(CheckpointStore store, ulong through) => Write(store, through, Values(through));

    public static IEnumerable<ulong> Values(ulong through) => Enumerable.Range(1, (int)through).Select(static v => (ulong)v);

    public static CheckpointStore Open(IDisk disk, ulong seed = 1) => CheckpointStore.Open(disk, seed);

    /// <summary>The numbers of a group that a start recovers.</summary>
    public static List<ulong> Recover(CheckpointStore store, Wal wal, GroupId? of = null)
    {
        var group = of ?? G;
        var values = new List<ulong>();
        var info = store.Recover(group, wal.RegisterNumbers(group));
        if (info is not null)
        {
            Read(store, group, values);
        }

        foreach (var (number, bytes) in wal.RecoveredRegisters(group))
        {
            if (number > (info?.Through ?? 0))
            {
                values.Add(BinaryPrimitives.ReadUInt64LittleEndian(bytes.Span));
            }
        }

        return values;
    }

    public static void Read(CheckpointStore store, GroupId group, List<ulong> into)
    {
        using var reader = store.OpenRead(group);
        while (reader.TryRead(out var block))
        {
            for (; block.Length > 0; block = block[8..])
            {
                into.Add(BinaryPrimitives.ReadUInt64LittleEndian(block));
            }
        }
    }
}
