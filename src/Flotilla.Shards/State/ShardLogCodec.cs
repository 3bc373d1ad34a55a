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
///   30 BeginRecovery     31 Claim  slots     32 Confirm  slots  above:varint                  since format level 11
///   33 ForgetMoves  source:varint            34 EndRecovery                                   since format level 11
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
                writer.Byte(Kind.Begin);
                writer.Varint(s.Source.Value);
                writer.Varint((uint)s.TargetShard.Value);
                writer.Varint(s.Target.Value);
                writer.Slots(s.Slots);
                break;
            case ShardLogEntry.Cancel s:
                WriteMove(writer, Kind.Cancel, s.Move);
                break;
            case ShardLogEntry.Freeze s:
                WriteMove(writer, Kind.Freeze, s.Move);
                break;
            case ShardLogEntry.Cede s:
                WriteMove(writer, Kind.Cede, s.Move);
                break;
            case ShardLogEntry.Unfreeze s:
                WriteMove(writer, Kind.Unfreeze, s.Move);
                break;
            case ShardLogEntry.Close s:
                WriteMove(writer, Kind.Close, s.Move);
                break;
            case ShardLogEntry.Receive s:
                WriteHead(writer, Kind.Receive, s.Id, s.Attempt);
                writer.Varint((uint)s.SourceShard.Value);
                writer.Slots(s.Slots);
                writer.Sets(s.Lineages);
                break;
            case ShardLogEntry.Stage s:
                WriteHead(writer, Kind.Stage, s.Id, s.Attempt);
                writer.Varint(s.Number);
                writer.Bytes(s.Items.Span);
                break;
            case ShardLogEntry.Prepare s:
                WriteHead(writer, Kind.Prepare, s.Id, s.Attempt);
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
                writer.Byte(Kind.Abort);
                writer.Id(s.Id);
                break;
            case ShardLogEntry.Settle s:
                writer.Byte(Kind.Settle);
                writer.Varint(s.Source.Value);
                writer.Varint(s.Floor.Value);
                break;
            case ShardLogEntry.Purge s:
                writer.Byte(Kind.Purge);
                writer.Varint(s.Walk);
                writer.Bytes(s.From.Span);
                writer.Bytes(s.To.Span);
                break;
            case ShardLogEntry.SetState s:
                writer.Byte(Kind.SetState);
                writer.Byte((byte)s.State);
                break;
            case ShardLogEntry.SetMode s:
                writer.Byte(Kind.SetMode);
                writer.Byte((byte)s.Mode);
                break;
            case ShardLogEntry.SetInSync s:
                writer.Byte(Kind.SetInSync);
                writer.Node(s.Node);
                writer.Byte(s.IsIn ? (byte)1 : (byte)0);
                break;
            case ShardLogEntry.SetRing s:
                writer.Byte(Kind.SetRing);
                writer.Varint((uint)s.Version);
                writer.Byte(s.IsPaused ? (byte)1 : (byte)0);
                break;
            case ShardLogEntry.SetAccess s:
                writer.Byte(Kind.SetAccess);
                writer.Varint(s.Version);
                writer.Bytes(s.Document.Span);
                break;
            case ShardLogEntry.Renew s:
                writer.Byte(Kind.Renew);
                writer.Varint(s.Above);
                writer.Varint(s.Id);
                break;
            case ShardLogEntry.Yield s:
                writer.Byte(Kind.Yield);
                writer.Varint((uint)s.OwnerShard.Value);
                writer.Varint(s.Owner.Value);
                writer.Slots(s.Slots);
                break;
            case ShardLogEntry.Bookmark s:
                WriteMove(writer, Kind.Bookmark, s.Move);
                writer.Varint(s.Through.Value);
                writer.Bytes(s.From.Span);
                break;
            case ShardLogEntry.Hold s:
                writer.Byte(Kind.Hold);
                writer.Varint(s.Slot.Value);
                writer.Varint((ulong)s.UntilMs);
                break;
            case ShardLogEntry.SetQuotas s:
                writer.Byte(Kind.SetQuotas);
                s.Table.Write(writer);
                break;
            case ShardLogEntry.SetOffset s:
                writer.Byte(Kind.SetOffset);
                writer.Varint(Encoded.ZigZag(s.OffsetMs));
                break;
            case ShardLogEntry.Evict s:
                writer.Byte(Kind.Evict);
                writer.Varint((ulong)s.Victims.Count);
                foreach (var (key, version) in s.Victims)
                {
                    writer.Bytes(key.Span);
                    writer.Version(version);
                }

                break;
            case ShardLogEntry.BeginRecovery:
                writer.Byte(Kind.BeginRecovery);
                break;
            case ShardLogEntry.Claim s:
                writer.Byte(Kind.Claim);
                writer.Slots(s.Slots);
                break;
            case ShardLogEntry.Confirm s:
                writer.Byte(Kind.Confirm);
                writer.Slots(s.Slots);
                writer.Varint(s.Above.Value);
                break;
            case ShardLogEntry.ForgetMoves s:
                writer.Byte(Kind.ForgetMoves);
                writer.Varint(s.Source.Value);
                break;
            case ShardLogEntry.EndRecovery:
                writer.Byte(Kind.EndRecovery);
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
        { ReachedWallMs: 0, Renewal.IsNone: true } => Kind.Accept,
        { ReachedWallMs: 0 } => Kind.AcceptWithRenewal,
        { Renewal.IsNone: true } => Kind.AcceptWithWallTime,
        _ => Kind.AcceptWithBoth,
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
            case Kind.Begin:
                var source = new GroupId(reader.Varint(ulong.MaxValue));
                var targetShard = new ShardId(reader.Int32(1, int.MaxValue));
                return new ShardLogEntry.Begin(source, targetShard, new GroupId(reader.Varint(ulong.MaxValue)), reader.Slots());
            case Kind.Cancel:
                return new ShardLogEntry.Cancel(reader.Index());
            case Kind.Freeze:
                return new ShardLogEntry.Freeze(reader.Index());
            case Kind.Cede:
                return new ShardLogEntry.Cede(reader.Index());
            case Kind.Unfreeze:
                return new ShardLogEntry.Unfreeze(reader.Index());
            case Kind.Close:
                return new ShardLogEntry.Close(reader.Index());
            case Kind.Receive:
                return ReadReceive(ref reader);
            case Kind.Stage:
                return new ShardLogEntry.Stage(reader.Id(), reader.Attempt(), (uint)reader.Varint(uint.MaxValue), reader.Bytes());
            case Kind.Prepare:
                return new ShardLogEntry.Prepare(reader.Id(), reader.Attempt());
            case Kind.Accept or Kind.AcceptWithRenewal or Kind.AcceptWithWallTime or Kind.AcceptWithBoth:
                return ReadAccept(ref reader, kind);
            case Kind.Abort:
                return new ShardLogEntry.Abort(reader.Id());
            case Kind.Settle:
                return new ShardLogEntry.Settle(new GroupId(reader.Varint(ulong.MaxValue)), reader.Index());
            case Kind.Purge:
                return new ShardLogEntry.Purge((uint)reader.Varint(uint.MaxValue), reader.Bytes(), reader.Bytes());
            case Kind.SetState:
                var state = (ShardState)reader.Byte();
                reader.Require(state is >= ShardState.Joining and <= ShardState.Retired, "there is no such state of a shard");
                return new ShardLogEntry.SetState(state);
            case Kind.SetMode:
                var mode = (ShardMode)reader.Byte();
                reader.Require(mode is >= ShardMode.Raft and <= ShardMode.Async, "there is no such mode");
                return new ShardLogEntry.SetMode(mode);
            case Kind.SetInSync:
                var node = reader.Node();
                var isIn = reader.Byte();
                reader.Require(isIn <= 1, "a member is neither in sync nor out of it");
                return new ShardLogEntry.SetInSync(node, isIn == 1);
            case Kind.SetRing:
                var version = reader.Int32(Ring.First, Ring.Newest);
                var isPaused = reader.Byte();
                reader.Require(isPaused <= 1, "moves are neither paused nor not");
                return new ShardLogEntry.SetRing(version, isPaused == 1);
            case Kind.SetAccess:
                var access = new ShardLogEntry.SetAccess(reader.Varint(ulong.MaxValue), reader.Bytes());
                reader.Require(access.Document.Length <= AccessPages.MaxChangeBytes, "a change of users and permissions is too long");
                return access;
            case Kind.Renew:
                var renew = new ShardLogEntry.Renew((uint)reader.Varint(uint.MaxValue), reader.Varint(ulong.MaxValue));
                reader.Require(renew.Id != 0, "a renewal has no id");
                return renew;
            case Kind.Yield:
                var owner = new ShardId(reader.Int32(1, int.MaxValue));
                return new ShardLogEntry.Yield(owner, new GroupId(reader.Varint(ulong.MaxValue)), reader.Slots());
            case Kind.Bookmark:
                return new ShardLogEntry.Bookmark(reader.Index(), reader.Index(), reader.Bytes());
            case Kind.Hold:
                return new ShardLogEntry.Hold(new Slot((ushort)reader.Varint(Slot.Count - 1)), (long)reader.Varint(long.MaxValue));
            case Kind.SetQuotas:
                return new ShardLogEntry.SetQuotas(QuotaTable.Read(ref reader));
            case Kind.Evict:
                return ReadEvict(ref reader);
            case Kind.SetOffset:
                return new ShardLogEntry.SetOffset(Encoded.UnZigZag(reader.Varint(long.MaxValue)));
            case Kind.BeginRecovery:
                return new ShardLogEntry.BeginRecovery();
            case Kind.Claim:
                return new ShardLogEntry.Claim(reader.Slots());
            case Kind.Confirm:
                return new ShardLogEntry.Confirm(reader.Slots(), new SlotEpoch((uint)reader.Varint(int.MaxValue)));
            case Kind.ForgetMoves:
                return new ShardLogEntry.ForgetMoves(new GroupId(reader.Varint(ulong.MaxValue)));
            case Kind.EndRecovery:
                return new ShardLogEntry.EndRecovery();
            default:
                throw new MalformedPayloadException($"there is no step of kind {kind}", reader.At - 1);
        }
    }

    private static ShardLogEntry.Accept ReadAccept(ref EncodedReader<MalformedPayloadException> reader, byte kind)
    {
        var accept = new ShardLogEntry.Accept(
            reader.Id(), reader.Attempt(), (uint)reader.Varint(uint.MaxValue), reader.UInt128(), (long)reader.Varint(long.MaxValue));
        if (kind is Kind.AcceptWithRenewal or Kind.AcceptWithBoth)
        {
            accept = accept with { Renewal = reader.Renewal() };
        }

        if (kind is Kind.AcceptWithWallTime or Kind.AcceptWithBoth)
        {
            accept = accept with { ReachedWallMs = (long)reader.Varint(long.MaxValue) };
        }

        reader.Require(kind == KindOf(accept), "a wall time is 0");
        return accept;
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

        // Each slot of the move must be in exactly one of the sets.
        var coversAllSlots = lineages.Count > 0 && lineages.Aggregate(SlotSet.Empty, (a, b) => a.Union(b)).Equals(slots.Slots);
        reader.Require(coversAllSlots && lineages.Sum(set => set.Count) == slots.Count, "the lineages do not split the slots");
        return new ShardLogEntry.Receive(id, attempt, shard, slots, lineages);
    }

    // The byte that says which step an entry holds. An Accept has four kinds, depending on its optional fields.
    private static class Kind
    {
        public const byte Begin = 1;
        public const byte Cancel = 2;
        public const byte Freeze = 3;
        public const byte Cede = 4;
        public const byte Unfreeze = 5;
        public const byte Close = 6;
        public const byte Receive = 7;
        public const byte Stage = 8;
        public const byte Prepare = 9;
        public const byte Accept = 10;
        public const byte Abort = 11;
        public const byte Settle = 12;
        public const byte Purge = 13;
        public const byte SetState = 14;
        public const byte SetMode = 16;
        public const byte SetInSync = 17;
        public const byte SetRing = 18;
        public const byte SetAccess = 19;
        public const byte Renew = 20;
        public const byte AcceptWithRenewal = 21;
        public const byte Yield = 22;
        public const byte Bookmark = 23;
        public const byte Hold = 24;
        public const byte SetQuotas = 25;
        public const byte Evict = 26;
        public const byte SetOffset = 27;
        public const byte AcceptWithWallTime = 28;
        public const byte AcceptWithBoth = 29;
        public const byte BeginRecovery = 30;
        public const byte Claim = 31;
        public const byte Confirm = 32;
        public const byte ForgetMoves = 33;
        public const byte EndRecovery = 34;
    }
}
