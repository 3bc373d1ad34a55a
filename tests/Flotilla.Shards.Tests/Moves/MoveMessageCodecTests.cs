using Flotilla.Primitives;
using Flotilla.Raft;
using Flotilla.Shards.Hosting.Moves;
using Flotilla.Shards.State;
using Flotilla.Shards.State.Moves;
using Flotilla.Topology;

namespace Flotilla.Shards.Tests.Moves;

public sealed class MoveMessageCodecTests
{
    private static readonly MoveId Id = new(new GroupId(0xFEDCBA9876543210), new LogIndex(77));
    private static readonly ShardId From = new(3);
    private static readonly MoveAttempt Attempt = new(new Term(5), 2);

    private static MoveMessage[] Samples()
    {
        var slots = SlotEpochs.Of(SlotSet.Of([new Slot(1), new Slot(2), new Slot(9000)]), new SlotEpoch(4));
        return
        [
            new MoveMessage.Offer(Id, From, Attempt, slots, [slots.Slots]),
            new MoveMessage.Data(Id, From, Attempt, 9, new byte[] { 1, 2, 3 }),
            new MoveMessage.Ready(Id, From, Attempt),
            new MoveMessage.Decide(Id, From, Attempt, 12, UInt128.MaxValue - 5, long.MaxValue),
            new MoveMessage.Decide(Id, From, Attempt, 12, 5, 7) { Renewal = new Renewal(300, 5, 0) },
            new MoveMessage.Decide(Id, From, Attempt, 12, 5, 7) { ReachedWallMs = 300 },
            new MoveMessage.Decide(Id, From, Attempt, 12, 5, 7) { Renewal = new Renewal(300, 5, 0), ReachedWallMs = 300 },
            new MoveMessage.GiveUp(Id, From),
            new MoveMessage.Over(Id, From, new LogIndex(76)),
            new MoveMessage.Answer(Id, From, TargetState.Staging, Attempt, 3, [1, UInt128.MaxValue]),
            new MoveMessage.Answer(Id, From, TargetState.Busy, default, 0, null),
            new MoveMessage.Answer(Id, From, TargetState.Staging, Attempt, 3, null) { RequestsPause = true },
            new MoveMessage.Answer(Id, From, TargetState.Staging, Attempt, 0, [0]) { Clock = new ShardClock(1_700_000_000_000, -5000) },
            new MoveMessage.Answer(Id, From, TargetState.Staging, Attempt, 0, [0]) { Clock = new ShardClock(7, 5), RequestsPause = true },
        ];
    }

    [Fact]
    public void Every_message_comes_back_as_it_was()
    {
        foreach (var message in Samples())
        {
            var bytes = MoveMessageCodec.Encode(message);
            var read = MoveMessageCodec.Decode(bytes);
            Assert.Equal(message.GetType(), read.GetType());
            Assert.Equal((message.Id, message.From), (read.Id, read.From));
            Assert.Equal(bytes, MoveMessageCodec.Encode(read));
        }
    }

    [Fact]
    public void What_is_truncated_or_has_trailing_bytes_is_refused()
    {
        foreach (var message in Samples())
        {
            var bytes = MoveMessageCodec.Encode(message);
            for (var length = 0; length < bytes.Length; length++)
            {
                Assert.Throws<MalformedPayloadException>(() => MoveMessageCodec.Decode(bytes.AsMemory(0, length)));
            }

            Assert.Throws<MalformedPayloadException>(() => MoveMessageCodec.Decode((byte[])[.. bytes, 0]));
        }

        Assert.Throws<MalformedPayloadException>(() => MoveMessageCodec.Decode(new byte[] { 8, 1, 1, 1 }));
    }
}
