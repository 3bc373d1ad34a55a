using Flotilla.Primitives;
using Flotilla.Topology.Descriptors;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Gossip;

/// <summary>A node's load, as far as it decides where leaders go. Two bits of its record.</summary>
public enum NodeLoad : byte
{
    /// <summary>The node reports no load and always keeps leaders spread, because of a flag.</summary>
    Untold = 0,

    /// <summary>The load has been low for long enough, so leaders may be gathered on one node.</summary>
    Light = 1,

    /// <summary>Leaders should stay where they are.</summary>
    Moderate = 2,

    /// <summary>The node gives leaders away, and takes none.</summary>
    Busy = 3,
}

/// <summary>What a node reports about its zone and its disk, for the placement of replicas.</summary>
/// <param name="Zone">The node's zone; null if its replicas move only on request.</param>
/// <param name="IsCrowded">The node's records use so much of its capacity that replicas should move away. Only with a zone.</param>
/// <param name="SpareBytes">About how many more bytes of records the node accepts for rebalancing. Only with a zone.</param>
/// <param name="SyncMs">About how long a write to the node's log takes; 0 if it is fast.</param>
public readonly record struct NodeTraits(string? Zone, bool IsCrowded = false, long SpareBytes = 0, int SyncMs = 0)
{
    /// <summary>The longest name of a zone, in characters.</summary>
    public const int MaxZone = 63;

    /// <summary>The node makes no progress. Only with a zone.</summary>
    public bool IsStalled { get; init; }

    /// <summary>The node's disk is so full that its replicas store no new records.</summary>
    public bool IsFull { get; init; }

    /// <summary>The node's <c>--replace-after</c>, for routers; null for never. Only with a zone.</summary>
    public TimeSpan? ReplaceAfter { get; init; }

    /// <summary>The maximum bytes in each replica of a cache for which the disk has capacity; 0 if all quotas fit.</summary>
    public long CacheBytes { get; init; }

    /// <summary>Files of other programs take most of the disk. Only with <see cref="CacheBytes"/>.</summary>
    public bool IsDiskShared { get; init; }
}

/// <summary>What a node publishes about itself by gossip: its addresses, load and disk. Only the node itself writes its record.</summary>
/// <param name="Node">The node's id.</param>
/// <param name="Incarnation">The incarnation of its data directory, never 0.</param>
/// <param name="Boot">Its boot number.</param>
/// <param name="Revision">
/// The higher revision is newer. It starts at boot number × 2^20 and grows with each change. A node also raises it above any
/// other record of itself, because the boot numbers of a wiped disk start from 1 again.
/// </param>
/// <param name="Addresses">The addresses at which it listens.</param>
/// <param name="AvoidsLeadership">The node should not lead if others can, because its disk is nearly full or it is about to stop.</param>
/// <param name="Load">Its load.</param>
public sealed record NodeRecord(
    string Node,
    ulong Incarnation,
    ulong Boot,
    ulong Revision,
    NodeAddresses Addresses,
    bool AvoidsLeadership = false,
    NodeLoad Load = NodeLoad.Untold)
{
    /// <summary>The node's zone and the state of its disk.</summary>
    public NodeTraits Traits { get; init; }

    /// <summary>The node has begun a graceful shutdown, so clients should use another one.</summary>
    public bool IsShuttingDown { get; init; }

    /// <summary>The first revision of a boot. Boot numbers go up to 2^43.</summary>
    public static ulong FirstRevision(ulong boot) => checked(boot * (1UL << 20));
}

/// <summary>
/// A node's entry in the gossip table: its decoded record, together with the original bytes, which nodes forward unchanged.
/// </summary>
/// <remarks><code>
/// record = node:text  incarnation:u64  boot  revision  four addresses:text  flags:u8  [traits  [sentinel:text  replica:text]]
/// flags  = bit 0: avoids leadership, bits 1 and 2: load, bit 3: is shutting down, bit 7: the disk is full
/// traits = zone:text  isCrowded:u8  spareBytes  syncMs  isStalled:u8  replaceAfterMs  cacheBytes  isDiskShared:u8
/// </code>Numbers are varints unless a type is given. Parts in brackets are optional.</remarks>
public sealed class NodeItem : GossipItem
{
    internal const byte Kind = (byte)'N';

    private const int MaxBytes = 4096;
    private const byte AvoidsLeadershipFlag = 1;
    private const int LoadShift = 1;
    private const int LoadMask = 3;
    private const byte ShuttingDownFlag = 8;
    private const byte FullFlag = 128;

    private NodeItem(NodeRecord record, byte[] bytes)
        : base(bytes, KeyHashOf(record.Node)) => Record = record;

    /// <summary>The decoded record.</summary>
    public NodeRecord Record { get; }

    /// <summary>Creates the item of a record by encoding it with a checksum.</summary>
    /// <exception cref="ArgumentException">A name or an address is too long or not visible ASCII, or there is no incarnation.</exception>
    public static NodeItem Of(NodeRecord record)
    {
        ArgumentNullException.ThrowIfNull(record);
        ArgumentOutOfRangeException.ThrowIfZero(record.Incarnation, nameof(record));
        var to = new EncodedWriter();
        to.Text(record.Node, DescriptorCodec.MaxNodeId);
        to.UInt64(record.Incarnation);
        to.Varint(record.Boot);
        to.Varint(record.Revision);
        DescriptorCodec.WriteAddresses(to, record.Addresses);
        var flags = (int)record.Load << LoadShift;
        flags |= record.AvoidsLeadership ? AvoidsLeadershipFlag : 0;
        flags |= record.IsShuttingDown ? ShuttingDownFlag : 0;
        flags |= record.Traits.IsFull ? FullFlag : 0;
        to.Byte((byte)flags);

        // The remaining fields are optional, and are recognized by their position. So if the Sentinel addresses are written, the traits
        // before them must be written too, even if they are empty.
        var hasSentinelAddresses = record.Addresses.RespSentinel is not null || record.Addresses.RespReplica is not null;
        if (record.Traits != default || hasSentinelAddresses)
        {
            to.Text(record.Traits.Zone, NodeTraits.MaxZone);
            to.Byte(record.Traits.IsCrowded ? (byte)1 : (byte)0);
            to.Varint((ulong)record.Traits.SpareBytes);
            to.Varint((ulong)record.Traits.SyncMs);
            to.Byte(record.Traits.IsStalled ? (byte)1 : (byte)0);
            to.Varint((ulong)(record.Traits.ReplaceAfter?.TotalMilliseconds ?? 0));
            to.Varint((ulong)record.Traits.CacheBytes);
            to.Byte(record.Traits.IsDiskShared ? (byte)1 : (byte)0);
        }

        if (hasSentinelAddresses)
        {
            to.Text(record.Addresses.RespSentinel, DescriptorCodec.MaxAddress);
            to.Text(record.Addresses.RespReplica, DescriptorCodec.MaxAddress);
        }

        return new NodeItem(record, Seal.Close(Kind, to.Written.Span));
    }

    /// <summary>Verifies and decodes an encoded record, and copies its bytes. Returns null and the reason if it is invalid.</summary>
    public static NodeItem? TryOpen(ReadOnlyMemory<byte> bytes, out string? problem)
    {
        if (bytes.Length > MaxBytes)
        {
            problem = $"it has more than {MaxBytes} bytes";
            return null;
        }

        return Seal.Read(bytes, Read, out problem) is { } record ? new NodeItem(record, bytes.ToArray()) : null;
    }

    /// <summary>Decides which of two records of one node is kept: the higher revision, then the higher bytes.</summary>
    public static int Compare(NodeItem one, NodeItem other)
    {
        ArgumentNullException.ThrowIfNull(one);
        ArgumentNullException.ThrowIfNull(other);
        var byRevision = one.Record.Revision.CompareTo(other.Record.Revision);
        return byRevision == 0 ? one.Bytes.Span.SequenceCompareTo(other.Bytes.Span) : byRevision;
    }

    internal override bool IsOfSame(GossipItem other) => other is NodeItem node && node.Record.Node == Record.Node;

    internal override int CompareTo(GossipItem other) => Compare(this, (NodeItem)other);

    internal static ulong KeyHashOf(string node)
    {
        var hash = new StableHash(Kind);
        foreach (var c in node)
        {
            hash.Add(c);
        }

        return hash.Value;
    }

    // Later releases may add bytes at the end.
    private static NodeRecord Read(byte kind, ref EncodedReader<MalformedBodyException> from)
    {
        from.Require(kind == Kind, "it is no node's record");
        var record = new NodeRecord(
            from.Name(DescriptorCodec.MaxNodeId),
            from.UInt64(),
            from.Varint(ulong.MaxValue),
            from.Varint(long.MaxValue),
            DescriptorCodec.ReadAddresses(ref from));
        var flags = from.Byte();
        from.Require(record.Incarnation != 0, "it has no incarnation");
        var traits = from.Remaining > 0 ? ReadTraits(ref from, isFull: (flags & FullFlag) != 0) : default;
        var addresses = from.Remaining > 0 ? ReadSentinelAddresses(ref from, record.Addresses) : record.Addresses;
        return record with
        {
            AvoidsLeadership = (flags & AvoidsLeadershipFlag) != 0,
            Load = (NodeLoad)((flags >> LoadShift) & LoadMask),
            IsShuttingDown = (flags & ShuttingDownFlag) != 0,
            Traits = traits,
            Addresses = addresses,
        };
    }

    private static NodeAddresses ReadSentinelAddresses(ref EncodedReader<MalformedBodyException> from, NodeAddresses others) =>
        others with { RespSentinel = from.Text(DescriptorCodec.MaxAddress), RespReplica = from.Text(DescriptorCodec.MaxAddress) };

    private static NodeTraits ReadTraits(ref EncodedReader<MalformedBodyException> from, bool isFull)
    {
        var zone = from.Text(NodeTraits.MaxZone);
        var isCrowded = from.Byte() != 0;
        var spareBytes = (long)from.Varint(long.MaxValue);
        var syncMs = (int)from.Varint(int.MaxValue);

        // Later releases have appended these fields one after the other, so the record may end before any of them.
        var isStalled = from.Remaining > 0 && from.Byte() != 0;
        var replaceAfterMs = from.Remaining > 0 ? from.Varint(int.MaxValue) : 0;
        var cacheBytes = from.Remaining > 0 ? (long)from.Varint(long.MaxValue) : 0;
        var isDiskShared = from.Remaining > 0 && from.Byte() != 0;
        return new NodeTraits(zone, isCrowded, spareBytes, syncMs)
        {
            IsFull = isFull,
            IsStalled = isStalled,
            ReplaceAfter = replaceAfterMs > 0 ? TimeSpan.FromMilliseconds(replaceAfterMs) : null,
            CacheBytes = cacheBytes,
            IsDiskShared = isDiskShared,
        };
    }
}
