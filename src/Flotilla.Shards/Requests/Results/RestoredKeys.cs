using Flotilla.Primitives;
using Flotilla.Topology;

namespace Flotilla.Shards.Requests.Results;

/// <summary>An idempotency key from a backup that is being restored into another cluster.</summary>
/// <param name="Slot">The key's slot, the same in every cluster.</param>
/// <param name="DueMs">When the key expires, in milliseconds since the Unix epoch.</param>
/// <param name="Encoded">The stored result. One <see cref="Command.LearnKeys"/> takes several of these for one slot, concatenated.</param>
public readonly record struct RestoredKey(Slot Slot, long DueMs, ReadOnlyMemory<byte> Encoded);

/// <summary>
/// Idempotency keys that a backup brings into a cluster. If a write was executed before the backup and is retried at
/// the restored cluster, it gets its first result and is not executed again.
/// </summary>
/// <remarks>
/// <para>As in a move, keys are only ever added, and never refused for lack of memory. The command that brings them names any record key
/// of their slot, and does not change that record. Each idempotency key contains its slot, and a key of another slot is refused.</para>
/// <para>The time from the backup to the restore does not count against a key's life, however long it was: its client could not
/// retry the write during that time. The log times of both clusters follow the Unix epoch.</para>
/// </remarks>
public static class RestoredKeys
{
    /// <summary>The most keys in one command, so that no entry takes long to apply.</summary>
    public const int MaxPerCommand = 512;

    /// <summary>A command with this many bytes takes no more keys, since the result of an atomic batch may be long.</summary>
    public const int FullBytes = 64 << 10;

    /// <summary>
    /// The longest remaining life of a restored key: a week of log time, in milliseconds. It must never change or differ between nodes.
    /// </summary>
    public const long MaxLifeMs = 7L * 24 * 3_600_000;

    private static readonly ushort[] RecordKeyBySlot = FindRecordKeyForEachSlot();

    /// <summary>A record key of two bytes in a slot, for commands about the slot.</summary>
    public static byte[] KeyIn(Slot slot) => Bytes(RecordKeyBySlot[slot.Value]);

    /// <summary>Encodes a key for a restore, with its expiry postponed by the given time.</summary>
    internal static RestoredKey Of(in KeyRecord key, long laterMs)
    {
        var to = new EncodedWriter(128);
        var wouldOverflow = key.DueMs > long.MaxValue - laterMs;
        var later = key with { DueMs = wouldOverflow ? long.MaxValue : key.DueMs + laterMs };
        KeyRecordCodec.Write(to, lane: 1, in later); // Any lane will do: the receiver chooses the lane by the remaining life.
        return new RestoredKey(key.Slot, later.DueMs, to.Written.ToArray());
    }

    /// <summary>Why a command with keys is invalid; null if it is valid.</summary>
    internal static string? Refusal(in Command command)
    {
        try
        {
            return Read(in command).Count == 0 ? "It brings no idempotency keys." : null;
        }
        catch (MalformedPayloadException malformed)
        {
            return malformed.Message;
        }
    }

    /// <summary>The keys that a command brings.</summary>
    internal static List<KeyRecord> Read(in Command command)
    {
        var reader = new EncodedReader<MalformedPayloadException>(command.Value);
        var items = new List<KeyRecord>();
        while (reader.Remaining > 0)
        {
            reader.Require(items.Count < MaxPerCommand, $"more than {MaxPerCommand} idempotency keys come at once");
            reader.Require(reader.Byte() == KeyRecordCodec.ItemKind, "something else than an idempotency key comes");
            items.Add(KeyRecordCodec.Read(ref reader).Key);
        }

        var slot = Slot.Of(command.Key.Span);
        return items.TrueForAll(item => item.Slot == slot)
            ? items
            : throw new MalformedPayloadException($"idempotency keys of another slot than {slot} come with them", 0);
    }

    private static ushort[] FindRecordKeyForEachSlot()
    {
        // For keys of two bytes, CRC16 takes each value exactly once. So every slot has four of them.
        var keys = new ushort[Slot.Count];
        for (var key = ushort.MaxValue; key > 0; key--)
        {
            keys[Slot.Of(Bytes(key)).Value] = key;
        }

        return keys;
    }

    private static byte[] Bytes(ushort key) => [(byte)(key >> 8), (byte)key];
}
