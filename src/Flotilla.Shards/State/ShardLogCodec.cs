using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Epochs;
using Flotilla.Shards.State.Moves;
using Flotilla.Shards.State.Quotas;
using Flotilla.Topology;
using Flotilla.Topology.Access;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.State;

/// <summary>
/// Encodes and decodes the log entries that the cluster itself proposes, such as those of slot moves. Each holds one
/// <see cref="ShardLogEntry"/>, called a <em>step</em>. The payload is on disk and on the wire, so the format is versioned and append-only.
/// Its first byte differs from all that <see cref="CommandCodec"/> writes, which distinguishes steps from client commands.
/// </summary>
/// <remarks>
/// <code>
/// payload = format:u8 (0x81)  stamp:i64 little-endian, milliseconds since the Unix epoch, not negative   kind:u8   by kind
///    1 Begin     source:varint  targetShard:varint (1 or more)  target:varint  slots
///    2 Cancel    move:varint (an index)      3 Freeze, 4 Cede, 5 Unfreeze, 6 Close   likewise
///    7 Receive   id  attempt  sourceShard:varint  slots   lineages:varint (1 or more)  lineages × set
///    8 Stage     id  attempt  number:varint  items:bytes
///    9 Prepare   id  attempt
///   10 Accept    id  attempt  chunks:varint  digest:16 × u8 little-endian  logTime:varint (ms)
///   11 Abort     id
///   12 Settle    source:varint  floor:varint
///   13 Purge     walk:varint  from:bytes  to:bytes
///   14 SetState  state:u8          15 was never written
///   16 SetMode   mode:u8           17 SetInSync  node:bytes  isIn:u8 (0, 1)
///   18 SetRing   version:varint  isPaused:u8 (0, 1)                                since format level 3
///   19 SetAccess version:varint  document:bytes                                    since format level 5 (AccessPages)
///   20 Renew    above:varint  id:varint (not 0)                                    since format level 6
///   21 Accept   as 10, and then  modeEpoch:varint  id:varint (not 0): the source's renewal   since format level 6
///   22 Yield    ownerShard:varint (1 or more)  owner:varint  slots                 since format level 7
///   23 Bookmark move:varint  through:varint  from:bytes                            since format level 9
///   24 Hold     slot:varint  until:varint (ms)                                     since format level 9
///   25 SetQuotas  QuotaTable                                                       since format level 9
///   26 Evict    count:varint  count × (key:bytes  version)                         since format level 9
///   27 SetOffset  offset:zigzag varint (ms, below 2^63)                            since format level 10
///   28 Accept   as 10, and then  reachedWall:varint (ms, not 0)      29 Accept  as 21, and then the same      since format level 10
/// id      = source:varint  begin:varint             attempt = term:varint  number:varint
/// set     = ranges:varint  ranges × (gap:varint  length:varint (1 or more))    gap: slots that are not in it before the range
/// slots   = set   runs of (epoch:varint (1 or more)  count:varint), neighbours with different epochs, over the set's slots
/// </code>
/// One step has exactly one encoding, and the decoder accepts nothing else.
/// </remarks>
public static class ShardLogCodec
{
    /// <summary>The first byte.</summary>
    public const byte Format = 0x81;

    /// <summary>
    /// Whether an entry's payload is a <see cref="ShardLogEntry"/>, and neither commands nor a step of a register epoch
    /// (<see cref="EpochStepCodec"/>).
    /// </summary>
    public static bool IsStep(ReadOnlySpan<byte> payload) => !payload.IsEmpty && payload[0] == Format;

    /// <summary>Encodes a step into a new buffer. The buffer becomes an entry's payload, so it must never change.</summary>
    /// <param name="stampMs">The entry's stamp, not negative.</param>
    /// <param name="step">The step.</param>
    public static byte[] Encode(long stampMs, ShardLogEntry step)
    {
        ArgumentNullException.ThrowIfNull(step);
        ArgumentOutOfRangeException.ThrowIfNegative(stampMs);
        var writer = new EncodedWriter(step switch
        {
            ShardLogEntry.Stage stage => stage.Items.Length + 64,
            ShardLogEntry.SetAccess access => access.Document.Length + 64,
            _ => 256,
        });
        writer.Byte(Format);
        writer.Int64(stampMs);
        switch (step)
        {
            case ShardLogEntry.Begin s:
                writer.Byte(1);
                writer.Varint(s.Source.Value);
                writer.Varint((uint)s.TargetShard.Value);
                writer.Varint(s.Target.Value);
                writer.Slots(s.Slots);
                break;
            case ShardLogEntry.Cancel s:
                WriteMove(writer, 2, s.Move);
                break;
            case ShardLogEntry.Freeze s:
                WriteMove(writer, 3, s.Move);
                break;
            case ShardLogEntry.Cede s:
                WriteMove(writer, 4, s.Move);
                break;
            case ShardLogEntry.Unfreeze s:
                WriteMove(writer, 5, s.Move);
                break;
            case ShardLogEntry.Close s:
                WriteMove(writer, 6, s.Move);
                break;
            case ShardLogEntry.Receive s:
                WriteHead(writer, 7, s.Id, s.Attempt);
                writer.Varint((uint)s.SourceShard.Value);
                writer.Slots(s.Slots);
                writer.Sets(s.Lineages);
                break;
            case ShardLogEntry.Stage s:
                WriteHead(writer, 8, s.Id, s.Attempt);
                writer.Varint(s.Number);
                writer.Bytes(s.Items.Span);
                break;
            case ShardLogEntry.Prepare s:
                WriteHead(writer, 9, s.Id, s.Attempt);
                break;
            case ShardLogEntry.Accept s:
                WriteHead(writer, KindOf(s), s.Id, s.Attempt);
                writer.Varint(s.Chunks);
                writer.UInt128(s.Digest);
                writer.Varint((ulong)s.LogTimeMs);
                writer.Renewal(s.Renewal);
                if (s.ReachedWallMs != 0)
                {
                    writer.Varint((ulong)s.ReachedWallMs);
                }

                break;
            case ShardLogEntry.Abort s:
                writer.Byte(11);
                writer.Id(s.Id);
                break;
            case ShardLogEntry.Settle s:
                writer.Byte(12);
                writer.Varint(s.Source.Value);
                writer.Varint(s.Floor.Value);
                break;
            case ShardLogEntry.Purge s:
                writer.Byte(13);
                writer.Varint(s.Walk);
                writer.Bytes(s.From.Span);
                writer.Bytes(s.To.Span);
                break;
            case ShardLogEntry.SetState s:
                writer.Byte(14);
                writer.Byte((byte)s.State);
                break;
            case ShardLogEntry.SetMode s:
                writer.Byte(16);
                writer.Byte((byte)s.Mode);
                break;
            case ShardLogEntry.SetInSync s:
                writer.Byte(17);
                writer.Node(s.Node);
                writer.Byte(s.IsIn ? (byte)1 : (byte)0);
                break;
            case ShardLogEntry.SetRing s:
                writer.Byte(18);
                writer.Varint((uint)s.Version);
                writer.Byte(s.IsPaused ? (byte)1 : (byte)0);
                break;
            case ShardLogEntry.SetAccess s:
                writer.Byte(19);
                writer.Varint(s.Version);
                writer.Bytes(s.Document.Span);
                break;
            case ShardLogEntry.Renew s:
                writer.Byte(20);
                writer.Varint(s.Above);
                writer.Varint(s.Id);
                break;
            case ShardLogEntry.Yield s:
                writer.Byte(22);
                writer.Varint((uint)s.OwnerShard.Value);
                writer.Varint(s.Owner.Value);
                writer.Slots(s.Slots);
                break;
            case ShardLogEntry.Bookmark s:
                WriteMove(writer, 23, s.Move);
                writer.Varint(s.Through.Value);
                writer.Bytes(s.From.Span);
                break;
            case ShardLogEntry.Hold s:
                writer.Byte(24);
                writer.Varint(s.Slot.Value);
                writer.Varint((ulong)s.UntilMs);
                break;
            case ShardLogEntry.SetQuotas s:
                writer.Byte(25);
                s.Table.Write(writer);
                break;
            case ShardLogEntry.SetOffset s:
                writer.Byte(27);
                writer.Varint(Encoded.ZigZag(s.OffsetMs));
                break;
            case ShardLogEntry.Evict s:
                writer.Byte(26);
                writer.Varint((ulong)s.Victims.Count);
                foreach (var (key, version) in s.Victims)
                {
                    writer.Bytes(key.Span);
                    writer.Version(version);
                }

                break;
            default:
                throw new InvalidOperationException($"{step.GetType().Name} is not encoded.");
        }

        return writer.ToArray();
    }

    /// <summary>Decodes a step. Its contents are slices of <paramref name="payload"/>, not copies.</summary>
    /// <returns>The stamp, in milliseconds since the Unix epoch, and the step.</returns>
    /// <exception cref="MalformedPayloadException">The payload is not exactly one step.</exception>
    public static (long StampMs, ShardLogEntry Step) Decode(ReadOnlyMemory<byte> payload)
    {
        var reader = new EncodedReader<MalformedPayloadException>(payload);
        var format = reader.Byte();
        reader.Require(format == Format, $"the format of a step of a move is {format}, and this program knows {Format}");
        var stampMs = reader.Int64();
        reader.Require(stampMs >= 0, "a stamp is negative");
        var step = Read(ref reader);
        reader.Require(reader.Remaining == 0, "bytes follow the step");
        return (stampMs, step);
    }

    // An Accept has four kinds, one for each combination of its two optional fields.
    private static byte KindOf(ShardLogEntry.Accept accept) => accept switch
    {
        { ReachedWallMs: 0, Renewal.IsNone: true } => 10,
        { ReachedWallMs: 0 } => 21,
        { Renewal.IsNone: true } => 28,
        _ => 29,
    };

    private static void WriteMove(EncodedWriter writer, byte kind, LogIndex move)
    {
        writer.Byte(kind);
        writer.Varint(move.Value);
    }

    private static void WriteHead(EncodedWriter writer, byte kind, MoveId id, MoveAttempt attempt)
    {
        writer.Byte(kind);
        writer.Id(id);
        writer.Attempt(attempt);
    }

    private static ShardLogEntry Read(ref EncodedReader<MalformedPayloadException> reader)
    {
        var kind = reader.Byte();
        switch (kind)
        {
            case 1:
                var source = new GroupId(reader.Varint(ulong.MaxValue));
                var targetShard = new ShardId(reader.Int32(1, int.MaxValue));
                return new ShardLogEntry.Begin(source, targetShard, new GroupId(reader.Varint(ulong.MaxValue)), reader.Slots());
            case 2:
                return new ShardLogEntry.Cancel(reader.Index());
            case 3:
                return new ShardLogEntry.Freeze(reader.Index());
            case 4:
                return new ShardLogEntry.Cede(reader.Index());
            case 5:
                return new ShardLogEntry.Unfreeze(reader.Index());
            case 6:
                return new ShardLogEntry.Close(reader.Index());
            case 7:
                return ReadReceive(ref reader);
            case 8:
                return new ShardLogEntry.Stage(reader.Id(), reader.Attempt(), (uint)reader.Varint(uint.MaxValue), reader.Bytes());
            case 9:
                return new ShardLogEntry.Prepare(reader.Id(), reader.Attempt());
            case 10 or 21 or 28 or 29:
                var accept = new ShardLogEntry.Accept(
                    reader.Id(), reader.Attempt(), (uint)reader.Varint(uint.MaxValue),
                    reader.UInt128(), (long)reader.Varint(long.MaxValue));
                var hasRenewal = kind is 21 or 29;
                var hasWallTime = kind is 28 or 29;
                accept = hasRenewal ? accept with { Renewal = reader.Renewal() } : accept;
                accept = hasWallTime ? accept with { ReachedWallMs = (long)reader.Varint(long.MaxValue) } : accept;
                reader.Require(kind == KindOf(accept), "a wall time is 0");
                return accept;
            case 11:
                return new ShardLogEntry.Abort(reader.Id());
            case 12:
                return new ShardLogEntry.Settle(new GroupId(reader.Varint(ulong.MaxValue)), reader.Index());
            case 13:
                return new ShardLogEntry.Purge((uint)reader.Varint(uint.MaxValue), reader.Bytes(), reader.Bytes());
            case 14:
                var state = (ShardState)reader.Byte();
                reader.Require(state is >= ShardState.Joining and <= ShardState.Retired, "there is no such state of a shard");
                return new ShardLogEntry.SetState(state);
            case 16:
                var mode = (ShardMode)reader.Byte();
                reader.Require(mode is >= ShardMode.Raft and <= ShardMode.Async, "there is no such mode");
                return new ShardLogEntry.SetMode(mode);
            case 17:
                var node = reader.Node();
                var isIn = reader.Byte();
                reader.Require(isIn <= 1, "a member is neither in sync nor out of it");
                return new ShardLogEntry.SetInSync(node, isIn == 1);
            case 18:
                var version = reader.Int32(Ring.First, Ring.Newest);
                var isPaused = reader.Byte();
                reader.Require(isPaused <= 1, "moves are neither paused nor not");
                return new ShardLogEntry.SetRing(version, isPaused == 1);
            case 19:
                var access = new ShardLogEntry.SetAccess(reader.Varint(ulong.MaxValue), reader.Bytes());
                reader.Require(access.Document.Length <= AccessPages.MaxChangeBytes, "a change of users and permissions is too long");
                return access;
            case 20:
                var renew = new ShardLogEntry.Renew((uint)reader.Varint(uint.MaxValue), reader.Varint(ulong.MaxValue));
                reader.Require(renew.Id != 0, "a renewal has no id");
                return renew;
            case 22:
                var owner = new ShardId(reader.Int32(1, int.MaxValue));
                return new ShardLogEntry.Yield(owner, new GroupId(reader.Varint(ulong.MaxValue)), reader.Slots());
            case 23:
                return new ShardLogEntry.Bookmark(reader.Index(), reader.Index(), reader.Bytes());
            case 24:
                return new ShardLogEntry.Hold(new Slot((ushort)reader.Varint(Slot.Count - 1)), (long)reader.Varint(long.MaxValue));
            case 25:
                return new ShardLogEntry.SetQuotas(QuotaTable.Read(ref reader));
            case 26:
                return ReadEvict(ref reader);
            case 27:
                return new ShardLogEntry.SetOffset(Encoded.UnZigZag(reader.Varint(long.MaxValue)));
            default:
                throw new MalformedPayloadException($"there is no step of kind {kind}", reader.At - 1);
        }
    }

    private static ShardLogEntry.Evict ReadEvict(ref EncodedReader<MalformedPayloadException> reader)
    {
        var victims = new List<(ReadOnlyMemory<byte>, Data.Version)>();
        for (var left = reader.Int32(0, int.MaxValue); left > 0; left--)
        {
            victims.Add((reader.Bytes(), reader.Version()));
        }

        return new ShardLogEntry.Evict(victims);
    }

    private static ShardLogEntry.Receive ReadReceive(ref EncodedReader<MalformedPayloadException> reader)
    {
        var id = reader.Id();
        var attempt = reader.Attempt();
        var shard = new ShardId(reader.Int32(1, int.MaxValue));
        var slots = reader.Slots();
        var lineages = reader.Sets();
        reader.Require(
            lineages.Count > 0
                && lineages.Aggregate(SlotSet.Empty, (a, b) => a.Union(b)).Equals(slots.Slots)
                && lineages.Sum(s => s.Count) == slots.Count,
            "the lineages do not split the slots");
        return new ShardLogEntry.Receive(id, attempt, shard, slots, lineages);
    }
}
