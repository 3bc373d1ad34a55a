using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Shards.Tests.Moves;

/// <summary>Encodes the steps of moves.</summary>
public sealed class ShardLogCodecTests
{
    private static readonly MoveId Id = new(new GroupId(300), new LogIndex(9));
    private static readonly MoveAttempt Attempt = new(new Term(4), 2);

    private static SlotEpochs Slots
    {
        get
        {
            var epochs = new uint[Slot.Count];
            epochs.AsSpan(5, 3).Fill(1);
            epochs[100] = 2;
            epochs[Slot.Count - 1] = 2;
            return SlotEpochs.Of(epochs);
        }
    }

    private static ShardLogEntry[] OneOfEach =>
    [
        new ShardLogEntry.Begin(new GroupId(1), new ShardId(2), new GroupId(300), Slots),
        new ShardLogEntry.Cancel(new LogIndex(9)),
        new ShardLogEntry.Freeze(new LogIndex(9)),
        new ShardLogEntry.Cede(new LogIndex(9)),
        new ShardLogEntry.Unfreeze(new LogIndex(9)),
        new ShardLogEntry.Close(new LogIndex(9)),
        new ShardLogEntry.Receive(
            Id, Attempt, new ShardId(2), Slots,
            [SlotSet.Of([SlotRange.Of(5, 7)]), SlotSet.Of([SlotRange.Of(100, 100), SlotRange.Of(Slot.Count - 1, Slot.Count - 1)])]),
        new ShardLogEntry.Stage(Id, Attempt, 300, new byte[] { 1, 7 }),
        new ShardLogEntry.Prepare(Id, Attempt),
        new ShardLogEntry.Accept(Id, Attempt, 3, ((UInt128)1 << 120) + 2, 1000),
        new ShardLogEntry.Abort(Id),
        new ShardLogEntry.Settle(new GroupId(300), new LogIndex(9)),
        new ShardLogEntry.Purge(1, "a"u8.ToArray(), "b"u8.ToArray()),
        new ShardLogEntry.SetState(ShardState.Leaving),
        new ShardLogEntry.SetMode(ShardMode.Sync),
        new ShardLogEntry.SetInSync(new NodeId("n1"), IsIn: true),
        new ShardLogEntry.SetRing(Ring.Newest, IsPaused: true),
        new ShardLogEntry.SetAccess(300, new byte[] { 1, 7 }),
        new ShardLogEntry.Renew(300, 5),
        new ShardLogEntry.Accept(Id, Attempt, 3, ((UInt128)1 << 120) + 2, 1000) { Renewal = new Renewal(300, 5, 0) },
        new ShardLogEntry.Yield(new ShardId(2), new GroupId(300), Slots),
        new ShardLogEntry.Bookmark(new LogIndex(9), new LogIndex(300), "a"u8.ToArray()),
        new ShardLogEntry.Hold(new Slot(16383), 1_700_000_005_000),
        new ShardLogEntry.SetOffset(-300),
        new ShardLogEntry.Accept(Id, Attempt, 3, 2, 1000) { ReachedWallMs = 300 },
        new ShardLogEntry.Accept(Id, Attempt, 3, 2, 1000) { Renewal = new Renewal(300, 5, 0), ReachedWallMs = 300 },
        new ShardLogEntry.BeginRecovery(),
        new ShardLogEntry.Claim(Slots),
        new ShardLogEntry.Confirm(Slots, new SlotEpoch(300)),
        new ShardLogEntry.ForgetMoves(new GroupId(300)),
        new ShardLogEntry.EndRecovery(),
    ];

    [Fact]
    public void The_format_on_disk_never_changes()
    {
        const string slots = "03" + "0503" + "5C01" + "9A7F01" + "0103" + "0202";
        string[] expected =
            [
                "01" + "01" + "02" + "AC02" + slots,
                "0209", "0309", "0409", "0509", "0609",
                "07" + "AC0209" + "0402" + "02" + slots + "02" + "010503" + "02" + "6401" + "9A7F01",
                "08" + "AC0209" + "0402" + "AC02" + "020107",
                "09" + "AC0209" + "0402",
                "0A" + "AC0209" + "0402" + "03" + "02000000000000000000000000000001" + "E807",
                "0B" + "AC0209",
                "0C" + "AC02" + "09",
                "0D" + "01" + "0161" + "0162",
                "0E03",
                "1002",
                "11" + "026E31" + "01",
                "12" + "02" + "01",
                "13" + "AC02" + "020107",
                "14" + "AC02" + "05",
                "15" + "AC0209" + "0402" + "03" + "02000000000000000000000000000001" + "E807" + "AC02" + "05",
                "16" + "02" + "AC02" + slots,
                "17" + "09" + "AC02" + "0161",
                "18" + "FF7F" + "88F795FFBC31",
                "1B" + "D704",
                "1C" + "AC0209" + "0402" + "03" + "02000000000000000000000000000000" + "E807" + "AC02",
                "1D" + "AC0209" + "0402" + "03" + "02000000000000000000000000000000" + "E807" + "AC02" + "05" + "AC02",
                "1E",
                "1F" + slots,
                "20" + slots + "AC02",
                "21" + "AC02",
                "22",
            ];
        Assert.Equal(
            string.Join('\n', expected),
            string.Join('\n', OneOfEach.Select(s => Convert.ToHexString(ShardLogCodec.Encode(7, s))["810700000000000000".Length..])));
        Assert.All(
            OneOfEach,
            s => Assert.StartsWith("810700000000000000", Convert.ToHexString(ShardLogCodec.Encode(7, s)), StringComparison.Ordinal));
    }

    [Fact]
    public void What_was_encoded_is_decoded()
    {
        foreach (var step in OneOfEach)
        {
            var bytes = ShardLogCodec.Encode(12345, step);
            Assert.True(ShardLogCodec.IsStep(bytes));
            var (stampMs, decoded) = ShardLogCodec.Decode(bytes);
            Assert.Equal(12345, stampMs);
            Assert.Equal(step.GetType(), decoded.GetType());
            Assert.Equal(bytes, ShardLogCodec.Encode(stampMs, decoded));
        }

        Assert.False(ShardLogCodec.IsStep(CommandCodec.Encode(0, [])));
    }

    [Fact, Slow]
    public void Whatever_else_is_refused_or_has_that_one_encoding()
    {
        var random = new SplitMix64(5);
        var refused = 0;
        for (var i = 0; i < 20_000; i++)
        {
            var bytes = ShardLogCodec.Encode(7, OneOfEach[random.Below(OneOfEach.Length)]);
            for (var changes = random.Below(3); changes >= 0; changes--)
            {
                bytes[9 + random.Below(bytes.Length - 9)] = random.Chance(0.5) ? (byte)random.Below(20) : (byte)random.Next();
            }

            bytes = random.Chance(0.2) ? bytes[..(1 + (int)random.Below(bytes.Length))] : bytes;
            try
            {
                var (stampMs, step) = ShardLogCodec.Decode(bytes);
                Assert.Equal(bytes, ShardLogCodec.Encode(stampMs, step));
            }
            catch (MalformedPayloadException)
            {
                refused++;
            }
        }

        Assert.InRange(refused, 2000, 19_000);
    }
}
