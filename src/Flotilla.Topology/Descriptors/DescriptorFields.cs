using System.Collections.Immutable;
using Flotilla.Primitives;
using Flotilla.Topology.Access;
using Flotilla.Topology.Sealing;

namespace Flotilla.Topology.Descriptors;

/// <summary>
/// Encodes and decodes the optional fields at the end of a <see cref="ShardDescriptor"/>, the state that a shard's leader publishes by
/// gossip. <see cref="DescriptorCodec"/> handles the fields before them. A <i>move</i> hands hash slots from one shard to another.
/// </summary>
/// <remarks>
/// <para>Each field has a tag and a length, so a reader can skip the fields of later releases. A field with its default value is left out.
/// Numbers are varints unless a type is given.</para>
/// <code>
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
///   13 is recovering                      no content; absent unless so
///   14 revivals:u8                        absent for 0
/// </code>
/// </remarks>
internal static class DescriptorFields
{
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
    private const int RecoveringTag = 13;
    private const int RevivalsTag = 14;

    /// <summary>Writes the optional fields of a descriptor, in the order of their tags.</summary>
    public static void Write(EncodedWriter to, ShardDescriptor descriptor)
    {
        WriteMoves(to, OutgoingTag, descriptor.Outgoing);
        WriteMoves(to, IncomingTag, descriptor.Incoming);
        WriteAmounts(to, OutgoingAmountsTag, descriptor.Outgoing);
        WriteAmounts(to, IncomingAmountsTag, descriptor.Incoming);
        WriteNodes(to, EpochVotersTag, descriptor.EpochVoters);
        if (descriptor.FormatLevel > 1)
        {
            WriteField(to, FormatLevelTag, [(byte)descriptor.FormatLevel]);
        }

        if (descriptor.RingVersion > Ring.First || descriptor.IsPaused)
        {
            WriteField(to, RingTag, [(byte)descriptor.RingVersion, descriptor.IsPaused ? (byte)1 : (byte)0]);
        }

        WriteAccess(to, descriptor);
        if (!descriptor.Transfers.IsEmpty)
        {
            WriteField(to, TransfersTag, TransferProgress.Encode(descriptor.Transfers).Span);
        }

        WriteNodes(to, MovingTag, descriptor.Moving);
        WriteNodes(to, DrainedTag, descriptor.Drained);
        if (descriptor.IsRecovering)
        {
            WriteField(to, RecoveringTag, []);
        }

        if (descriptor.Revivals > 0)
        {
            WriteField(to, RevivalsTag, [byte.CreateSaturating(descriptor.Revivals)]);
        }
    }

    /// <summary>Reads all remaining bytes as optional fields, and returns the descriptor with these fields.</summary>
    public static ShardDescriptor Read(ref EncodedReader<MalformedBodyException> from, ShardDescriptor descriptor)
    {
        var previousTag = 0UL;
        while (from.Remaining > 0)
        {
            var tag = from.Varint(ulong.MaxValue);
            from.Require(tag > previousTag, "its fields are out of order");
            previousTag = tag;
            var field = new EncodedReader<MalformedBodyException>(from.Bytes());
            descriptor = WithField(descriptor, tag, ref field);
        }

        return descriptor;
    }

    private static ShardDescriptor WithField(ShardDescriptor descriptor, ulong tag, ref EncodedReader<MalformedBodyException> field) =>
        tag switch
        {
            OutgoingTag => descriptor with { Outgoing = ReadMoves(ref field) },
            IncomingTag => descriptor with { Incoming = ReadMoves(ref field) },
            OutgoingAmountsTag => descriptor with { Outgoing = ReadAmounts(ref field, descriptor.Outgoing) },
            IncomingAmountsTag => descriptor with { Incoming = ReadAmounts(ref field, descriptor.Incoming) },
            EpochVotersTag => descriptor with { EpochVoters = ReadNodes(ref field) },
            FormatLevelTag => descriptor with { FormatLevel = field.Byte() },
            RingTag => descriptor with { RingVersion = field.Byte(), IsPaused = (field.Byte() & 1) != 0 },
            AccessTag => WithAccessDocument(descriptor, ref field),
            AccessVersionsTag => descriptor with { AccessVersions = ReadVersions(ref field) },
            TransfersTag => descriptor with { Transfers = TransferProgress.Decode(ref field) },
            MovingTag => descriptor with { Moving = ReadNodes(ref field) },
            DrainedTag => descriptor with { Drained = ReadNodes(ref field) },
            RecoveringTag => descriptor with { IsRecovering = true },
            RevivalsTag => descriptor with { Revivals = field.Byte() },

            // A field of a later release. It still reaches the other nodes, because gossip forwards the received bytes unchanged.
            _ => descriptor,
        };

    // Before format level 6, the descriptor itself carries all users and permissions. That document counts as page 0.
    private static ShardDescriptor WithAccessDocument(ShardDescriptor descriptor, ref EncodedReader<MalformedBodyException> field)
    {
        var version = field.Varint(ulong.MaxValue);
        var document = field.Bytes();
        field.Require(version > 0 && document.Length <= DescriptorCodec.MaxAccess, "its document of users is too long, or has no version");
        var access = AccessPages.Empty.With([AccessPage.Of(0, version, document.Span)]);
        return descriptor with { Access = access, AccessVersions = access.Versions };
    }

    private static void WriteField(EncodedWriter to, int tag, ReadOnlySpan<byte> content)
    {
        to.Varint((uint)tag);
        to.Bytes(content);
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

        WriteField(to, tag, field.Written.Span);
    }

    private static ImmutableArray<MoveProgress> ReadMoves(ref EncodedReader<MalformedBodyException> from)
    {
        var moves = new MoveProgress[from.Count(DescriptorCodec.MaxMoves, minBytes: 13)];
        for (var i = 0; i < moves.Length; i++)
        {
            var other = new ShardKey(new ShardId((int)from.Varint(DescriptorCodec.MaxShard)), from.UInt64());
            moves[i] = new MoveProgress(
                other,
                (MovePhase)from.Byte(),
                (int)from.Varint(Slot.Count),
                from.Varint(ulong.MaxValue),
                from.Varint(ulong.MaxValue));
        }

        return ImmutableArray.Create(moves);
    }

    // Writes the bytes and the start time of each move, in the order of the moves. These numbers have a field of their own, because
    // earlier releases don't expect them in the field of the moves.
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

        WriteField(to, tag, field.Written.Span);
    }

    private static ImmutableArray<MoveProgress> ReadAmounts(
        ref EncodedReader<MalformedBodyException> from, ImmutableArray<MoveProgress> moves)
    {
        var withAmounts = new MoveProgress[moves.Length];
        for (var i = 0; i < withAmounts.Length; i++)
        {
            withAmounts[i] = moves[i] with { Bytes = from.Varint(ulong.MaxValue), BeganMs = from.Varint(ulong.MaxValue) };
        }

        return ImmutableArray.Create(withAmounts);
    }

    private static void WriteAccess(EncodedWriter to, ShardDescriptor descriptor)
    {
        if (descriptor.AccessVersion == 0)
        {
            return;
        }

        var field = new EncodedWriter();
        if (descriptor.FormatLevel < DescriptorCodec.AccessPagesLevel)
        {
            field.Varint(descriptor.AccessVersion);
            field.Bytes(descriptor.Access.Write().Span);
            WriteField(to, AccessTag, field.Written.Span);
        }
        else
        {
            field.Varint((uint)descriptor.AccessVersions.Length);
            foreach (var version in descriptor.AccessVersions)
            {
                field.Varint(version);
            }

            WriteField(to, AccessVersionsTag, field.Written.Span);
        }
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
            field.Text(node, DescriptorCodec.MaxNodeId);
        }

        WriteField(to, tag, field.Written.Span);
    }

    private static ImmutableArray<string> ReadNodes(ref EncodedReader<MalformedBodyException> from)
    {
        var nodes = new string[from.Count(DescriptorCodec.MaxMembers, minBytes: 2)];
        for (var i = 0; i < nodes.Length; i++)
        {
            nodes[i] = from.Name(DescriptorCodec.MaxNodeId);
        }

        return ImmutableArray.Create(nodes);
    }
}
