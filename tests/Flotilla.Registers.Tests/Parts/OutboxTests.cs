using Flotilla.Data;
using Flotilla.Registers.Tests.Harness;
using Flotilla.Topology;

namespace Flotilla.Registers.Tests.Parts;

/// <summary>What an async replica sends to a peer that was partitioned.</summary>
public sealed class OutboxTests
{
    private const int Keys = 200;
    private const int Large = 1 << 20;

    [Fact]
    public void A_batch_whose_values_have_grown_since_it_was_made_is_sent_in_chunks_that_a_peer_takes_and_all_of_it_arrives()
    {
        var options = new RegisterOptions();
        var (near, far) = (Opened(options, 0), Opened(options, 1));
        var now = new Clocks(0, 1000);
        for (var i = 0; i < Keys; i++)
        {
            near.Step(Write(i, "small"u8.ToArray()), now);
        }

        // The peer gets nothing, so the replica sends one batch again and again.
        Assert.Contains(Carry(near, now), static send => send.Message is Spread { Items.Count: Keys });
        for (var i = 0; i < 5; i++)
        {
            near.Step(Write(i * 40, new byte[Large]), now);
        }

        for (var round = 0; round < 20; round++)
        {
            _ = Sent();
        }

        // The link works again: messages arrive and are answered.
        for (var round = 0; near.Unsent > 0; round++)
        {
            Assert.True(round < 100, "some keys are never told");
            foreach (var send in Sent())
            {
                far.Step(new RegisterInput.Received(new Voter(0), send.Message), now);
            }

            foreach (var reply in Carry(far, now))
            {
                near.Step(new RegisterInput.Received(new Voter(1), reply.Message), now);
            }
        }

        Assert.Equal((Keys, near.Overlay.Bytes), (far.Overlay.Count, far.Overlay.Bytes));

        List<RegisterEffect.Send> Sent()
        {
            now = now with { NowUs = now.NowUs + 2_000_000 };
            near.Step(new RegisterInput.Tick(), now);
            var sent = Carry(near, now);
            Assert.All(
                sent,
                send => Assert.True(
                    send.Message is not Spread spread || spread.Items.Sum(static i => i.Cost) <= options.MaxBytes + Large + 100,
                    "a batch is longer than a peer takes"));
            return sent;
        }
    }

    private static RegisterInput.Write Write(int key, byte[] value) =>
        new(new CallId((ulong)key + 1), Text.B($"k{key:D3}"), false, value, 0, Clocks.Never);

    private static RegisterReplica Opened(RegisterOptions options, ushort self)
    {
        var replica = new RegisterReplica(options, 1, new RegisterRecovery());
        var epoch = new RegisterEpoch(3);
        replica.Step(
            new RegisterInput.Open(new EpochTerms(
                epoch, epoch, RegisterKind.Async, 2, new Voter(self), 2, SlotEpochs.Of(SlotSet.All, SlotEpoch.First), new BTree(), 0)),
            default);
        _ = Carry(replica, default);
        return replica;
    }

    /// <summary>Carries out a replica's effects with a disk that syncs at once. Returns the messages.</summary>
    private static List<RegisterEffect.Send> Carry(RegisterReplica replica, Clocks now)
    {
        var sent = new List<RegisterEffect.Send>();
        while (replica.TakeEffects() is { Count: > 0 } effects)
        {
            sent.AddRange(effects.OfType<RegisterEffect.Send>());
            foreach (var persist in effects.OfType<RegisterEffect.Persist>())
            {
                replica.Step(new RegisterInput.Persisted(persist.Number), now);
            }
        }

        return sent;
    }
}
