using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Topology.Access;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Encodes and decodes a <see cref="ShardDescriptor"/>, the state that a shard's leader publishes by gossip. Any bytes can be decoded
/// safely. Pure and thread-safe.
/// </summary>
/// <remarks>
/// <para>A descriptor is <i>sealed</i>: wrapped in an envelope with a checksum (<see cref="Seal"/>), with the kind 'S'. Numbers are varints
/// unless a type is given.
/// <see cref="TextEncoding"/> describes texts.</para>
/// <code>
/// body     = shard  group:u64  term  index  state:u8  mode:u8  100  leader:text  configurationIndex
///            voters:members  learners:members  inSync (a bit for each voter)  count × former  ringDigest:u64
///            slots (SlotEpochsCodec)  fields
/// members  = count × (node:text  http:text  rpc:text  resp:text  clusterResp:text), ordered by node
/// former   = node:text  incarnation:u64           a member that was removed
/// fields   = (tag  length  content) …, tags ascending:
///    1 outgoing moves, 2 incoming moves   count × (shard  group:u64  phase:u8  slots  recordsDone  recordsTotal)
///    3 outgoing moves, 4 incoming moves   (bytes  log time of the start), for each move of field 1 or 2
///    5 voters of the open register epoch  count × node:text
///    6 format level:u8                    absent for level 1
///    7 ring version:u8  isPaused:u8       absent for version 1 without a pause
///    8 version  document:bytes            users and permissions before format level 6; absent without a version
///    9 count × version                    from then on the versions of their pages, which are items of their own (AccessPage)
///   10 transfers                          count × (node:text  shard  bytes  bytesTotal  bytesPerSecond)
///   11 moving, 12 drained members         count × node:text
/// </code>
/// <para>A reader skips unknown tags. Nodes forward the bytes that they received, so fields of later releases survive. A
/// descriptor of three replicas takes about 0.4 KB, or up to 2.2 KB with ring version 1.</para>
/// </remarks>
public static class DescriptorCodec
{
    /// <summary>The first byte of a sealed descriptor.</summary>
    internal const byte Kind = (byte)'S';

    /// <summary>The value of the field in which releases up to 1.6.0 had the shard's weight on the ring. No command ever set it.</summary>
    private const int Weight = 100;

    /// <summary>The highest shard number.</summary>
    public const int MaxShard = 1 << 20;

    /// <summary>The maximum number of members of a shard.</summary>
    public const int MaxMembers = 64;

    /// <summary>The maximum number of removed members in a descriptor.</summary>
    public const int MaxFormer = 32;

    /// <summary>The maximum number of moves per direction in a descriptor. Others are left out.</summary>
    public const int MaxMoves = 64;

    /// <summary>The longest node id, in characters.</summary>
    public const int MaxNodeId = 255;

    /// <summary>The longest address, in characters.</summary>
    public const int MaxAddress = 300;

    /// <summary>The longest document of users and permissions in a descriptor, in bytes.</summary>
    public const int MaxAccess = 64 * 1024;

    /// <summary>The format level from which on users and permissions are in pages, and not in descriptors.</summary>
    public const int AccessPagesLevel = 6;

    /// <summary>The maximum size of a sealed descriptor in bytes. Real ones have a few hundred bytes to a few KiB.</summary>
    public const int MaxBytes = 256 * 1024;

    private const int OutgoingTag = 1;
    private const int IncomingTag = 2;
    private const int OutgoingAmountsTag = 3;
    private const int IncomingAmountsTag = 4;
    private const int EpochVotersTag = 5;
    private const int FormatLevelTag = 6;
    private const int RingTag = 7;
    private const int AccessTag = 8;
    private const int AccessVersionsTag = 9;
    private const int TransfersTag = 10;
    private const int MovingTag = 11;
    private const int DrainedTag = 12;

    /// <summary>Seals a descriptor.</summary>
    /// <exception cref="ArgumentException">The descriptor is invalid; the message says why.</exception>
    public static byte[] Encode(ShardDescriptor descriptor)
    {
        ArgumentNullException.ThrowIfNull(descriptor);
        if (RefusalOf(descriptor) is { } problem)
        {
            throw new ArgumentException($"The descriptor of shard {descriptor.Key} cannot be published: {problem}.", nameof(descriptor));
        }

        var to = new EncodedWriter();
        to.Varint((uint)descriptor.Key.Shard.Value);
        to.UInt64(descriptor.Key.Group);
        to.Varint(descriptor.Version.Term);
        to.Varint(descriptor.Version.Index);
        to.Byte((byte)descriptor.State);
        to.Byte((byte)descriptor.Mode);
        to.Varint(Weight);
        to.Text(descriptor.Leader, MaxNodeId);
        to.Varint(descriptor.ConfigurationIndex);
        WriteMembers(to, descriptor.Voters);
        WriteMembers(to, descriptor.Learners);
        to.Varint(InSyncOf(descriptor));
        to.Varint((uint)descriptor.Former.Length);
        foreach (var former in descriptor.Former)
        {
            to.Text(former.Node, MaxNodeId);
            to.UInt64(former.Incarnation);
        }

        to.UInt64(descriptor.RingDigest);
        SlotEpochsCodec.Write(to, descriptor.Slots);
        WriteMoves(to, OutgoingTag, descriptor.Outgoing);
        WriteMoves(to, IncomingTag, descriptor.Incoming);
        WriteAmounts(to, OutgoingAmountsTag, descriptor.Outgoing);
        WriteAmounts(to, IncomingAmountsTag, descriptor.Incoming);
        WriteNodes(to, EpochVotersTag, descriptor.EpochVoters);
        if (descriptor.FormatLevel > 1)
        {
            to.Varint(FormatLevelTag);
            to.Bytes([(byte)descriptor.FormatLevel]);
        }

        if (descriptor.RingVersion > Ring.First || descriptor.IsPaused)
        {
            to.Varint(RingTag);
            to.Bytes([(byte)descriptor.RingVersion, descriptor.IsPaused ? (byte)1 : (byte)0]);
        }

        WriteAccess(to, descriptor);
        if (!descriptor.Transfers.IsEmpty)
        {
            to.Varint(TransfersTag);
            to.Bytes(TransferProgress.Encode(descriptor.Transfers).Span);
        }

        WriteNodes(to, MovingTag, descriptor.Moving);
        WriteNodes(to, DrainedTag, descriptor.Drained);
        return Seal.Close(Kind, to.Written.Span);
    }

    /// <summary>Opens a sealed descriptor.</summary>
    /// <param name="bytes">Any bytes.</param>
    /// <param name="descriptor">The descriptor; null if the bytes are invalid.</param>
    /// <param name="problem">The reason, to follow "it is refused: "; null if the bytes are valid.</param>
    public static bool TryDecode(ReadOnlyMemory<byte> bytes, out ShardDescriptor? descriptor, out string? problem)
    {
        descriptor = null;
        if (bytes.Length > MaxBytes)
        {
            problem = $"it has more than {MaxBytes} bytes";
            return false;
        }

        var read = Seal.Read(bytes, Read, out problem);
        problem ??= RefusalOf(read!);
        descriptor = problem is null ? read : null;
        return problem is null;
    }

    /// <summary>Writes four addresses, each as a text.</summary>
    internal static void WriteAddresses(EncodedWriter to, NodeAddresses addresses)
    {
        to.Text(addresses.Http, MaxAddress);
        to.Text(addresses.Rpc, MaxAddress);
        to.Text(addresses.Resp, MaxAddress);
        to.Text(addresses.RespCluster, MaxAddress);
    }

    /// <summary>Reads the output of <see cref="WriteAddresses"/>.</summary>
    internal static NodeAddresses ReadAddresses(ref EncodedReader<MalformedBodyException> from) =>
        new(from.Text(MaxAddress), from.Text(MaxAddress), from.Text(MaxAddress), from.Text(MaxAddress));

    private static ShardDescriptor Read(byte kind, ref EncodedReader<MalformedBodyException> from)
    {
        from.Require(kind == Kind, "it is no descriptor");
        var key = new ShardKey(new ShardId((int)from.Varint(MaxShard)), from.UInt64());
        var version = new DescriptorVersion(from.Varint(ulong.MaxValue), from.Varint(ulong.MaxValue));
        var state = (ShardState)from.Byte();
        var mode = (ShardMode)from.Byte();
        from.Require(from.Varint(Weight) == Weight, "its shard has a weight");
        var leader = from.Text(MaxNodeId);
        var configuration = from.Varint(ulong.MaxValue);
        var voters = ReadMembers(ref from);
        var learners = ReadMembers(ref from);
        var inSync = from.Varint(ulong.MaxValue);

        // No bit may be set beyond the last voter. With 64 voters all bits are valid, and a shift by 64 would not clear them.
        from.Require(voters.Length == MaxMembers || inSync >> voters.Length == 0, "who is in sync does not vote");
        var former = new FormerMember[from.Count(MaxFormer, minBytes: 10)];
        for (var i = 0; i < former.Length; i++)
        {
            former[i] = new FormerMember(from.Name(MaxNodeId), from.UInt64());
        }

        var ringDigest = from.UInt64();
        var slots = SlotEpochsCodec.Read(ref from);
        ImmutableArray<MoveProgress> outgoing = [], incoming = [];
        ImmutableArray<string> epochVoters = [], moving = [], drained = [];
        var (formatLevel, ringVersion, isPaused) = (1, Ring.First, false);
        var access = AccessPages.Empty;
        ImmutableArray<ulong> accessVersions = [];
        ImmutableArray<TransferProgress> transfers = [];
        var lastTag = 0UL;
        while (from.Remaining > 0)
        {
            var tag = from.Varint(ulong.MaxValue);
            from.Require(tag > lastTag, "its fields are out of order");
            lastTag = tag;
            var field = new EncodedReader<MalformedBodyException>(from.Bytes());
            switch (tag)
            {
                case OutgoingTag:
                    outgoing = ReadMoves(ref field);
                    break;
                case IncomingTag:
                    incoming = ReadMoves(ref field);
                    break;
                case OutgoingAmountsTag:
                    outgoing = ReadAmounts(ref field, outgoing);
                    break;
                case IncomingAmountsTag:
                    incoming = ReadAmounts(ref field, incoming);
                    break;
                case EpochVotersTag:
                    epochVoters = ReadNodes(ref field);
                    break;
                case FormatLevelTag:
                    formatLevel = field.Byte();
                    break;
                case RingTag:
                    (ringVersion, isPaused) = (field.Byte(), (field.Byte() & 1) != 0);
                    break;
                case AccessTag:
                    var (accessVersion, document) = (field.Varint(ulong.MaxValue), field.Bytes());
                    field.Require(
                        accessVersion > 0 && document.Length <= MaxAccess, "its document of users is too long, or has no version");
                    access = AccessPages.Empty.With([AccessPage.Of(0, accessVersion, document.Span)]);
                    accessVersions = access.Versions;
                    break;
                case AccessVersionsTag:
                    accessVersions = ReadVersions(ref field);
                    break;
                case TransfersTag:
                    transfers = TransferProgress.Decode(ref field);
                    break;
                case MovingTag:
                    moving = ReadNodes(ref field);
                    break;
                case DrainedTag:
                    drained = ReadNodes(ref field);
                    break;
                default:
                    break; // A field of a later release. The original bytes keep it.
            }
        }

        return new ShardDescriptor
        {
            Key = key,
            Version = version,
            State = state,
            Mode = mode,
            Leader = leader,
            ConfigurationIndex = configuration,
            Voters = voters,
            Learners = learners,
            Moving = moving,
            Drained = drained,
            InSync = [.. voters.Where((_, i) => (inSync >> i & 1) != 0).Select(v => v.Node)],
            Former = ImmutableArray.Create(former),
            RingDigest = ringDigest,
            Slots = slots,
            Outgoing = outgoing,
            Incoming = incoming,
            Transfers = transfers,
            EpochVoters = epochVoters,
            FormatLevel = formatLevel,
            RingVersion = ringVersion,
            IsPaused = isPaused,
            Access = access,
            AccessVersions = accessVersions,
        };
    }

    // Rules for every descriptor, checked when it is written and read. Each line is a fault with its message. The first one counts.
    private static string? RefusalOf(ShardDescriptor d) =>
        d.Key.Shard.Value is < 1 or > MaxShard ? "there is no such shard"
        : d.Key.Group == 0 ? "it has no group"
        : !Enum.IsDefined(d.State) ? "its state is unknown"
        : !Enum.IsDefined(d.Mode) ? "its mode is unknown"
        : d.Voters.Length + d.Learners.Length > MaxMembers ? $"it has more than {MaxMembers} members"
        : !IsOrdered(d.Voters.Select(m => m.Node)) || !IsOrdered(d.Learners.Select(m => m.Node)) ? "its members are out of order"
        : d.Voters.Select(m => m.Node).Intersect(d.Learners.Select(m => m.Node), StringComparer.Ordinal).Any()
            ? "a member both votes and learns"
        : !IsOrdered(d.InSync) || d.InSync.Except(d.Voters.Select(m => m.Node), StringComparer.Ordinal).Any()
            ? "who is in sync does not vote"
        : d.EpochVoters.Length > MaxMembers || !IsOrdered(d.EpochVoters) ? "the voters of its register epoch are too many, or out of order"
        : d.State == ShardState.Retired && !d.EpochVoters.IsEmpty ? "it is retired and open in a register mode"
        : d.FormatLevel is < 1 or > byte.MaxValue ? "its format level is out of range"
        : d.RingVersion is < Ring.First or > byte.MaxValue ? "the version of its ring is out of range"
        : d.AccessVersions.Length > (d.FormatLevel < AccessPagesLevel ? 1 : AccessPages.Count) ? "its users have too many pages"
        : d.FormatLevel < AccessPagesLevel && d.Access[0]?.Content.Length > MaxAccess ? "its document of users is too long"
        : d.Former.Length > MaxFormer ? $"it remembers more than {MaxFormer} removed members"
        : d.Former.Any(f => f.Incarnation == 0) ? "a removed member has no incarnation"
        : d.State == ShardState.Retired && d.Slots.Count > 0 ? "it is retired and owns slots"
        : d.Outgoing.Length > MaxMoves || d.Incoming.Length > MaxMoves ? $"it tells more than {MaxMoves} moves"
        : d.Outgoing.Concat(d.Incoming).Any(m => m.Other.Shard.Value is < 1 or > MaxShard || m.Slots is < 0 or > Slot.Count)
            ? "a move makes no sense"
        : null;

    private static bool IsOrdered(IEnumerable<string> names)
    {
        var last = "";
        foreach (var name in names)
        {
            if (string.CompareOrdinal(last, name) >= 0)
            {
                return false;
            }

            last = name;
        }

        return true;
    }

    private static void WriteMembers(EncodedWriter to, ImmutableArray<ShardMember> members)
    {
        to.Varint((uint)members.Length);
        foreach (var member in members)
        {
            to.Text(member.Node, MaxNodeId);
            WriteAddresses(to, member.Addresses);
        }
    }

    private static ImmutableArray<ShardMember> ReadMembers(ref EncodedReader<MalformedBodyException> from)
    {
        var members = new ShardMember[from.Count(MaxMembers, minBytes: 6)];
        for (var i = 0; i < members.Length; i++)
        {
            members[i] = new ShardMember(from.Name(MaxNodeId), ReadAddresses(ref from));
        }

        return ImmutableArray.Create(members);
    }

    private static ulong InSyncOf(ShardDescriptor descriptor)
    {
        var mask = 0UL;
        for (var i = 0; i < descriptor.Voters.Length; i++)
        {
            mask |= descriptor.InSync.Contains(descriptor.Voters[i].Node, StringComparer.Ordinal) ? 1UL << i : 0;
        }

        return mask;
    }

    private static void WriteMoves(EncodedWriter to, int tag, ImmutableArray<MoveProgress> moves)
    {
        if (moves.IsEmpty)
        {
            return;
        }

        var field = new EncodedWriter();
        field.Varint((uint)moves.Length);
        foreach (var move in moves)
        {
            field.Varint((uint)move.Other.Shard.Value);
            field.UInt64(move.Other.Group);
            field.Byte((byte)move.Phase);
            field.Varint((uint)move.Slots);
            field.Varint(move.RecordsDone);
            field.Varint(move.RecordsTotal);
        }

        to.Varint((uint)tag);
        to.Bytes(field.Written.Span);
    }

    private static ImmutableArray<MoveProgress> ReadMoves(ref EncodedReader<MalformedBodyException> from)
    {
        var moves = new MoveProgress[from.Count(MaxMoves, minBytes: 13)];
        for (var i = 0; i < moves.Length; i++)
        {
            var other = new ShardKey(new ShardId((int)from.Varint(MaxShard)), from.UInt64());
            moves[i] = new MoveProgress(
                other,
                (MovePhase)from.Byte(),
                (int)from.Varint(Slot.Count),
                from.Varint(ulong.MaxValue),
                from.Varint(ulong.MaxValue));
        }

        return ImmutableArray.Create(moves);
    }

    // The bytes and the start time of each move, in the same order. A separate field, because earlier releases read moves without
    // them.
    private static void WriteAmounts(EncodedWriter to, int tag, ImmutableArray<MoveProgress> moves)
    {
        if (moves.All(static m => m is { Bytes: 0, BeganMs: 0 }))
        {
            return;
        }

        var field = new EncodedWriter();
        foreach (var move in moves)
        {
            field.Varint(move.Bytes);
            field.Varint(move.BeganMs);
        }

        to.Varint((uint)tag);
        to.Bytes(field.Written.Span);
    }

    private static ImmutableArray<MoveProgress> ReadAmounts(
        ref EncodedReader<MalformedBodyException> from, ImmutableArray<MoveProgress> moves)
    {
        var known = new MoveProgress[moves.Length];
        for (var i = 0; i < known.Length; i++)
        {
            known[i] = moves[i] with { Bytes = from.Varint(ulong.MaxValue), BeganMs = from.Varint(ulong.MaxValue) };
        }

        return ImmutableArray.Create(known);
    }

    private static void WriteAccess(EncodedWriter to, ShardDescriptor descriptor)
    {
        if (descriptor.AccessVersion == 0)
        {
            return;
        }

        var field = new EncodedWriter();
        if (descriptor.FormatLevel < AccessPagesLevel)
        {
            field.Varint(descriptor.AccessVersion);
            field.Bytes(descriptor.Access.Write().Span);
        }
        else
        {
            field.Varint((uint)descriptor.AccessVersions.Length);
            foreach (var version in descriptor.AccessVersions)
            {
                field.Varint(version);
            }
        }

        to.Varint(descriptor.FormatLevel < AccessPagesLevel ? (uint)AccessTag : AccessVersionsTag);
        to.Bytes(field.Written.Span);
    }

    private static ImmutableArray<ulong> ReadVersions(ref EncodedReader<MalformedBodyException> from)
    {
        var versions = new ulong[from.Count(AccessPages.Count, minBytes: 1)];
        for (var i = 0; i < versions.Length; i++)
        {
            versions[i] = from.Varint(long.MaxValue);
        }

        return ImmutableArray.Create(versions);
    }

    private static void WriteNodes(EncodedWriter to, int tag, ImmutableArray<string> nodes)
    {
        if (nodes.IsEmpty)
        {
            return;
        }

        var field = new EncodedWriter();
        field.Varint((uint)nodes.Length);
        foreach (var node in nodes)
        {
            field.Text(node, MaxNodeId);
        }

        to.Varint((uint)tag);
        to.Bytes(field.Written.Span);
    }

    private static ImmutableArray<string> ReadNodes(ref EncodedReader<MalformedBodyException> from)
    {
        var nodes = new string[from.Count(MaxMembers, minBytes: 2)];
        for (var i = 0; i < nodes.Length; i++)
        {
            nodes[i] = from.Name(MaxNodeId);
        }

        return ImmutableArray.Create(nodes);
    }
}
