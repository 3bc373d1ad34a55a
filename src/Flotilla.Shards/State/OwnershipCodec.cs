using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.State;

/// <summary>
/// Encodes a shard's metadata (<see cref="Ownership"/>) for a snapshot: its slot moves, mode, users and quotas (docs/internals/storage.md).
/// The owned slots and their epochs are left out, because the snapshot has a block of its own for them. Equal states give equal bytes.
/// </summary>
/// <remarks><code>
/// ownership = state:u8  100:u8  group:varint  lastLineage:varint
///             count × outgoing   count × incoming   count × (source:varint  floor:varint)
///             purge = walk:varint  pending:set  walking:u8 (0, 1)  [walking:set  at:bytes]
///             count × (epoch:varint  shard:varint  group:varint  frozenAt:varint  set)     departures, by their lowest slot
///             count × (lineage:varint  set)                                                 by lineage
///             mode:u8   count × node:bytes                                                  since image format 4
///             [ring:varint  isPaused:u8 (0, 1)]             unless version 1, not paused, and nothing follows
///             [access:varint (1 or more)  document:bytes]   users and permissions (AccessPages), if there is a version
///             [quotas]                                      QuotaTable, if there is a version; without users, a 0 comes before
///             [offset:zigzag varint  setBackFrom:varint  setBackBy:varint]   ShardTime, unless all are 0; always after quotas
///             [isRolledBack:u8 (0, 1)  unconfirmed:set  intact:set  revivals:varint]   unless all are 0 or empty; always after the time
/// outgoing  = begin:varint  phase:u8  shard:varint  group:varint  [slots, if open or frozen]
///             [frozenAt:varint  frozenTime:varint (ms)  sessions, if frozen]
/// incoming  = id  phase:u8  shard:varint  [attempt  chunks:varint  slots  sets  sessions, if it is not decided]
/// sessions  = count × (a session and its results' count and results, as in chunks, without the kinds)
/// </code>Every count is a varint.</remarks>
internal static class OwnershipCodec
{
    // Old releases stored the shard's weight on the ring in the second byte. No command changed it, so it is always 100.
    private const int FormerWeight = 100;
    private const byte FirstFormatWithMode = 4;

    public static byte[] Encode(Ownership ownership, byte format = StateImage.Format, bool forBackup = false)
    {
        var to = new EncodedWriter();
        to.Byte((byte)ownership.State);
        to.Byte(FormerWeight);
        to.Varint(ownership.Group.Value);
        to.Varint((uint)ownership.LastLineage);
        to.Varint((uint)ownership.OutgoingByBegin.Count);
        foreach (var move in ownership.Outgoing)
        {
            Write(to, move);
        }

        to.Varint((uint)ownership.IncomingById.Count);
        foreach (var move in ownership.Incoming)
        {
            Write(to, move);
        }

        to.Varint((uint)ownership.Floors.Count);
        foreach (var (source, floor) in ownership.Floors)
        {
            to.Varint(source);
            to.Varint(floor.Value);
        }

        WritePurge(to, ownership.Purge);
        WriteDepartures(to, ownership);
        WriteLineages(to, ownership);
        if (format >= FirstFormatWithMode)
        {
            WriteMode(to, ownership);
        }

        WriteOptionalFields(to, ownership, forBackup);
        return to.ToArray();
    }

    /// <summary>Decodes the output of <see cref="Encode"/> from an image of this format, with the slots' epochs.</summary>
    public static Ownership Decode(ReadOnlyMemory<byte> bytes, SlotEpochs slots, byte format)
    {
        var reader = new EncodedReader<MalformedImageException>(bytes);
        var state = (ShardState)reader.Byte();
        reader.Require(state is >= ShardState.Joining and <= ShardState.Retired, "there is no such state of a shard");
        reader.Require(reader.Byte() == FormerWeight, "the shard has a weight");
        var ownership = new Ownership(slots)
        {
            State = state,
            Group = new GroupId(reader.Varint(ulong.MaxValue)),
            LastLineage = reader.Int32(0, int.MaxValue),
        };
        for (var count = reader.Int32(0, Ownership.MaxMoves); count > 0; count--)
        {
            var move = ReadOutgoing(ref reader);
            reader.Require(ownership.OutgoingByBegin.TryAdd(move.Begin, move), "two moves have one beginning");
        }

        for (var count = reader.Int32(0, Ownership.MaxMoves); count > 0; count--)
        {
            var move = ReadIncoming(ref reader);
            reader.Require(ownership.IncomingById.TryAdd(move.Id, move), "two moves have one id");
        }

        for (var count = reader.Int32(0, int.MaxValue); count > 0; count--)
        {
            reader.Require(ownership.Floors.TryAdd(reader.Varint(ulong.MaxValue), reader.Index()), "a source has two floors");
        }

        ReadPurge(ref reader, ownership.Purge);
        ReadDepartures(ref reader, ownership);
        ReadLineages(ref reader, ownership);
        if (format >= FirstFormatWithMode)
        {
            ReadMode(ref reader, ownership);
        }

        ReadOptionalFields(ref reader, ownership);
        reader.Require(reader.Remaining == 0, "bytes follow the ownership");
        reader.Require(Encode(ownership, format).AsSpan().SequenceEqual(bytes.Span), "the ownership is not written as such a one is");
        ownership.Recount();
        return ownership;
    }

    // A departure says to which shard a slot went when it last left. All slots with the same departure are written as one set.
    private static void WriteDepartures(EncodedWriter to, Ownership ownership)
    {
        var slotsByDeparture = ownership.Departures.OrderBy(d => d.Key).GroupBy(d => d.Value, d => new Slot(d.Key)).ToArray();
        to.Varint((uint)slotsByDeparture.Length);
        foreach (var slots in slotsByDeparture)
        {
            var departure = slots.Key;
            to.Varint(departure.Epoch.Value);
            to.Varint((uint)departure.Shard.Value);
            to.Varint(departure.Group.Value);
            to.Varint(departure.FrozenAt.Value);
            to.Set(SlotSet.Of(slots));
        }
    }

    private static void ReadDepartures(ref EncodedReader<MalformedImageException> reader, Ownership ownership)
    {
        for (var count = reader.Int32(0, Slot.Count); count > 0; count--)
        {
            var departure = new Departure(
                new SlotEpoch((uint)reader.Varint(uint.MaxValue)),
                new ShardId(reader.Int32(1, int.MaxValue)),
                new GroupId(reader.Varint(ulong.MaxValue)),
                reader.Index());
            foreach (var slot in reader.Set().Slots())
            {
                ownership.RestoreDeparture(slot, departure);
            }
        }
    }

    // A lineage is a number for the slots that have arrived with the same copies of client sessions.
    private static void WriteLineages(EncodedWriter to, Ownership ownership)
    {
        var slotsByLineage = ownership.Lineages.GroupBy(l => l.Value, l => new Slot(l.Key)).OrderBy(g => g.Key).ToArray();
        to.Varint((uint)slotsByLineage.Length);
        foreach (var slots in slotsByLineage)
        {
            to.Varint((uint)slots.Key);
            to.Set(SlotSet.Of(slots));
        }
    }

    private static void ReadLineages(ref EncodedReader<MalformedImageException> reader, Ownership ownership)
    {
        for (var count = reader.Int32(0, Slot.Count); count > 0; count--)
        {
            var lineage = reader.Int32(1, ownership.LastLineage);
            foreach (var slot in reader.Set().Slots())
            {
                ownership.RestoreLineage(slot, lineage);
            }
        }
    }

    private static void WriteOptionalFields(EncodedWriter to, Ownership ownership, bool forBackup)
    {
        // These fields have no tags. So if one of them is written, all fields before it must be written too.
        // Earlier releases never read these fields, because they need a format level that those releases refuse.
        // A backup must know which slots are unconfirmed, because it may not take them from this shard.
        var withRecovery = ownership.IsRecovering || (!forBackup && (!ownership.Purge.Intact.IsEmpty || ownership.Revivals > 0));
        var withTime = withRecovery || (!forBackup && ownership.Time != default);
        var withQuotas = withTime || (!forBackup && ownership.Quotas.Version > 0);
        var hasRingSettings = ownership.RingVersion > Ring.First || ownership.IsPaused;
        if (hasRingSettings || ownership.AccessVersion > 0 || withQuotas)
        {
            to.Varint((uint)ownership.RingVersion);
            to.Byte(ownership.IsPaused ? (byte)1 : (byte)0);
        }

        if (ownership.AccessVersion > 0)
        {
            to.Varint(ownership.AccessVersion);
            to.Bytes(ownership.Access.Write().Span);
        }
        else if (withQuotas)
        {
            to.Varint(0); // There is no document of users.
        }

        if (withQuotas)
        {
            ownership.Quotas.Write(to);
        }

        if (withTime)
        {
            to.Varint(Encoded.ZigZag(ownership.Time.OffsetMs));
            to.Varint((ulong)ownership.Time.SetBackFromMs);
            to.Varint((ulong)ownership.Time.SetBackByMs);
        }

        if (withRecovery)
        {
            to.Byte(ownership.IsRolledBack ? (byte)1 : (byte)0);
            to.Set(ownership.Unconfirmed);
            to.Set(ownership.Purge.Intact);
            to.Varint((uint)ownership.Revivals);
        }
    }

    private static void ReadOptionalFields(ref EncodedReader<MalformedImageException> reader, Ownership ownership)
    {
        if (reader.Remaining > 0)
        {
            ownership.RingVersion = reader.Int32(Ring.First, Ring.Newest);
            ownership.IsPaused = reader.Byte() == 1;
        }

        var accessVersion = reader.Remaining > 0 ? reader.Varint(ulong.MaxValue) : 0;
        if (accessVersion > 0)
        {
            reader.Require(ownership.RestoreAccess(accessVersion, reader.Bytes()), "the users are malformed");
        }

        if (reader.Remaining > 0)
        {
            ownership.Quotas = QuotaTable.Read(ref reader);
        }

        if (reader.Remaining > 0)
        {
            var offsetMs = Encoded.UnZigZag(reader.Varint(long.MaxValue));
            ownership.Time = new ShardTime(offsetMs, (long)reader.Varint(long.MaxValue), (long)reader.Varint(long.MaxValue));
        }

        if (reader.Remaining > 0)
        {
            ownership.IsRolledBack = reader.Byte() == 1;
            ownership.Unconfirmed = reader.Set();
            ownership.Purge.Intact = reader.Set();
            ownership.Revivals = reader.Int32(0, int.MaxValue);
        }
    }

    private static void Write(EncodedWriter to, OutgoingMove move)
    {
        to.Varint(move.Begin.Value);
        to.Byte((byte)move.Phase);
        to.Varint((uint)move.TargetShard.Value);
        to.Varint(move.Target.Value);
        if (move.Phase is OutgoingPhase.Copying or OutgoingPhase.Frozen)
        {
            to.Slots(move.Slots);
        }

        if (move.Phase == OutgoingPhase.Frozen)
        {
            to.Varint(move.FrozenAt.Value);
            to.Varint((ulong)move.FrozenTimeMs);
            Write(to, move.Sessions);
        }
    }

    private static OutgoingMove ReadOutgoing(ref EncodedReader<MalformedImageException> reader)
    {
        var begin = reader.Index();
        var phase = (OutgoingPhase)reader.Byte();
        reader.Require(phase is >= OutgoingPhase.Copying and <= OutgoingPhase.Cancelled, "there is no such phase of a move");
        var shard = new ShardId(reader.Int32(1, int.MaxValue));
        var group = new GroupId(reader.Varint(ulong.MaxValue));
        var slots = phase is OutgoingPhase.Copying or OutgoingPhase.Frozen ? reader.Slots() : SlotEpochs.Empty;
        var move = new OutgoingMove(begin, shard, group, slots) { Phase = phase };
        if (phase == OutgoingPhase.Frozen)
        {
            move.FrozenAt = reader.Index();
            move.FrozenTimeMs = (long)reader.Varint(long.MaxValue);
            move.Sessions = ReadSessions(ref reader);
        }

        return move;
    }

    private static void Write(EncodedWriter to, IncomingMove move)
    {
        to.Id(move.Id);
        to.Byte((byte)move.Phase);
        to.Varint((uint)move.SourceShard.Value);
        if (move.IsUndecided)
        {
            to.Attempt(move.Attempt);
            to.Varint(move.Chunks);
            to.Slots(move.Slots);
            to.Sets(move.Lineages);
            Write(to, move.Sessions);
        }
    }

    private static IncomingMove ReadIncoming(ref EncodedReader<MalformedImageException> reader)
    {
        var id = reader.Id();
        var phase = (IncomingPhase)reader.Byte();
        reader.Require(phase is >= IncomingPhase.Staging and <= IncomingPhase.Aborted, "there is no such phase of a move");
        var move = new IncomingMove(id, new ShardId(reader.Int32(0, int.MaxValue))) { Phase = phase };
        if (move.IsUndecided)
        {
            move.Attempt = reader.Attempt();
            move.Chunks = (uint)reader.Varint(uint.MaxValue);
            move.Slots = reader.Slots();
            move.Lineages = reader.Sets();
            move.Sessions.AddRange(ReadSessions(ref reader));
        }

        return move;
    }

    private static void Write(EncodedWriter to, IReadOnlyList<CopiedSession> sessions)
    {
        to.Varint((uint)sessions.Count);
        foreach (var session in sessions)
        {
            Chunk.SessionBody(to, session);
            to.Varint((uint)session.Results.Count);
            foreach (var result in session.Results)
            {
                Chunk.ResultBody(to, in result);
            }
        }
    }

    private static List<CopiedSession> ReadSessions(ref EncodedReader<MalformedImageException> reader)
    {
        var sessions = new List<CopiedSession>();
        for (var count = reader.Int32(0, int.MaxValue); count > 0; count--)
        {
            var session = Chunk.ReadSession(ref reader);
            for (var results = reader.Int32(0, int.MaxValue); results > 0; results--)
            {
                session.Results.Add(Chunk.ReadResult(ref reader));
            }

            sessions.Add(session);
        }

        return sessions;
    }

    private static void WritePurge(EncodedWriter to, PurgeWalk purge)
    {
        to.Varint(purge.Walk);
        to.Set(purge.Pending);
        to.Byte(purge.Walking is null ? (byte)0 : (byte)1);
        if (purge.Walking is not null)
        {
            to.Set(purge.Walking);
            to.Bytes(purge.At);
        }
    }

    private static void ReadPurge(ref EncodedReader<MalformedImageException> reader, PurgeWalk purge)
    {
        purge.Walk = (uint)reader.Varint(uint.MaxValue);
        purge.Pending = reader.Set();
        var isWalkingFlag = reader.Byte();
        reader.Require(isWalkingFlag <= 1, "it is neither walking nor not");
        if (isWalkingFlag == 1)
        {
            purge.Walking = reader.Set();
            purge.At = reader.Bytes().ToArray();
            reader.Require(purge.At.Length > 0, "a walk stands nowhere");
        }
    }

    private static void WriteMode(EncodedWriter to, Ownership ownership)
    {
        to.Byte((byte)ownership.Mode);
        to.Varint((uint)ownership.OutOfSync.Count);
        foreach (var node in ownership.OutOfSync)
        {
            to.Node(node);
        }
    }

    private static void ReadMode(ref EncodedReader<MalformedImageException> reader, Ownership ownership)
    {
        ownership.Mode = (ShardMode)reader.Byte();
        reader.Require(ownership.Mode is >= ShardMode.Raft and <= ShardMode.Async, "there is no such mode");
        NodeId last = default;
        for (var count = reader.Int32(0, int.MaxValue); count > 0; count--)
        {
            var node = reader.Node();
            reader.Require(last.IsNone || node.CompareTo(last) > 0, "who is out of sync stands out of order");
            ownership.OutOfSync.Add(node);
            last = node;
        }
    }
}
