using Flotilla.Data;
using Flotilla.Primitives;
using Flotilla.Registers.Overlays;
using Flotilla.Registers.Tests.Harness;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Registers.Tests.Random;

/// <summary>
/// Voters send any message that the format allows: answers to no question, to another one, of the wrong kind, or with versions above the
/// epoch's. The data may suffer, but no message may stop the replica.
/// </summary>
public sealed class HostileTests
{
    private const uint ModeEpoch = 2;
    private static readonly RegisterEpoch Epoch = new(3);
    private static readonly ulong[] Counters = [0, 1, 5, 1000UL << 16, HybridClock.End - 1];

    [Theory]
    [InlineData(RegisterKind.Quorum)]
    [InlineData(RegisterKind.Async)]
    public void No_message_that_is_well_formed_stops_a_replica(RegisterKind kind)
    {
        for (ulong seed = 1; seed <= 150; seed++)
        {
            var random = new Dice(seed);
            var replica = Opened(kind);
            var questions = new List<QuestionId>();
            var now = new Clocks(0, 1000);
            for (var step = 0; step < 400; step++)
            {
                now = new Clocks(now.NowUs + random.Below(100_000), now.WallMs + random.Below(100));
                var input = random.Chance(0.75)
                    ? new RegisterInput.Received(new Voter((ushort)random.Below(4)), Message(random, questions))
                    : Own(random, step, now);
                try
                {
                    replica.Step(input, now);
                    Carry(replica, now, questions);
                }
                catch (Exception e)
                {
                    throw new InvalidOperationException($"seed {seed}, step {step}: {input}", e);
                }
            }
        }
    }

    [Fact]
    public void A_page_that_answers_a_comparison_and_a_stretch_that_nobody_asked_for_are_passed_over()
    {
        var replica = Opened(RegisterKind.Async);
        var now = new Clocks(10_000_000, 1000);
        replica.Step(new RegisterInput.Tick(), now);
        var send = Assert.Single(replica.TakeEffects().OfType<RegisterEffect.Send>());
        replica.Step(
            new RegisterInput.Received(send.To, new PageReply(Epoch, ((Compare)send.Message).Question, [], [], default, IsLast: true)),
            now);
        Assert.Equal(0, replica.Overlay.Count);

        replica = Opened(RegisterKind.Quorum);
        replica.Step(new RegisterInput.Scan(new CallId(1), default, default, 10, 1000, Clocks.Never), now);
        var query = (RangeQuery)replica.TakeEffects().OfType<RegisterEffect.Send>().First().Message;
        var item = Item.Of(Text.B("k"), new Stamp(new Version(1, ModeEpoch, 5, 1), Expired: false), Text.B("v"), 0);
        replica.Step(new RegisterInput.Received(new Voter(1), new RangeReply(Epoch, query.Question, [item], IsLast: true)), now);
        Assert.Contains(replica.TakeEffects(), static e => e is RegisterEffect.Send { Message: Store });
        replica.Step(new RegisterInput.Received(new Voter(1), new RangeReply(Epoch, default, [], IsLast: true)), now);
        Assert.Equal(2, replica.Calls); // The scan, and the write-back of its key.
    }

    [Theory]
    [InlineData(2, 0)]
    [InlineData(1, ModeEpoch + 1)]
    public void A_stamp_above_the_terms_of_the_epoch_is_no_answer_and_the_write_goes_on_with_those_that_give_one(
        uint slotEpoch, uint modeEpoch)
    {
        var replica = Opened(RegisterKind.Quorum);
        var now = new Clocks(10, 1000);
        replica.Step(new RegisterInput.Write(new CallId(1), Text.B("k"), false, Text.B("v"), 0, Clocks.Never), now);
        var query = (Query)replica.TakeEffects().OfType<RegisterEffect.Send>().First().Message;
        replica.Step(
            new RegisterInput.Received(
                new Voter(1),
                new QueryReply(Epoch, query.Question, new Stamp(new Version(slotEpoch, modeEpoch, 5, 1), Expired: false), null)),
            now);
        Assert.DoesNotContain(replica.TakeEffects(), static e => e is RegisterEffect.Send { Message: Store });
        replica.Step(new RegisterInput.Received(new Voter(2), new QueryReply(Epoch, query.Question, Stamp.None, null)), now);
        Assert.Contains(replica.TakeEffects(), static e => e is RegisterEffect.Send { Message: Store });
    }

    private static RegisterReplica Opened(RegisterKind kind)
    {
        var replica = new RegisterReplica(
            new RegisterOptions { MaxItems = 3, MaxMergeItems = 3, MaxBytes = 40 }, 1, new RegisterRecovery());
        replica.Step(
            new RegisterInput.Open(new EpochTerms(
                Epoch, Epoch, kind, ModeEpoch, new Voter(0), 3, SlotEpochs.Of(SlotSet.All, SlotEpoch.First), new BTree(), 0)),
            default);
        Carry(replica, default, []);
        return replica;
    }

    private static void Carry(RegisterReplica replica, Clocks now, List<QuestionId> questions)
    {
        while (replica.TakeEffects() is { Count: > 0 } effects)
        {
            questions.AddRange(effects.OfType<RegisterEffect.Send>().Select(static s => QuestionOf(s.Message)));
            foreach (var persist in effects.OfType<RegisterEffect.Persist>())
            {
                replica.Step(new RegisterInput.Persisted(persist.Number), now);
            }
        }
    }

    private static QuestionId QuestionOf(RegisterMessage message) => message switch
    {
        Query m => m.Question,
        Store m => m.Question,
        Spread m => m.Question,
        Compare m => m.Question,
        Page m => m.Question,
        MergeQuery m => m.Question,
        RangeQuery m => m.Question,
        _ => default, // The message is an answer.
    };

    // Inputs from the replica's own clients and log.
    private static RegisterInput Own(Dice random, int step, Clocks now) => (step > 300 ? random.Below(8) : random.Below(4)) switch
    {
        0 => new RegisterInput.Get(new CallId((ulong)step), Key(random), now.NowUs + 1_000_000),
        1 => new RegisterInput.Write(
            new CallId((ulong)step), Key(random), random.Chance(0.3), Text.B("v"), random.Below(2) * 50, now.NowUs + 1_000_000),
        2 => new RegisterInput.Scan(new CallId((ulong)step), default, default, 1 + random.Below(5), 1000, now.NowUs + 1_000_000),
        3 => new RegisterInput.Tick(),
        4 => new RegisterInput.Seal(Epoch, 5),
        5 => new RegisterInput.Merge(Epoch, 2),
        6 => new RegisterInput.MergeOn(Epoch),
        _ => new RegisterInput.Tick(),
    };

    private static RegisterMessage Message(Dice random, List<QuestionId> questions)
    {
        // Most of the last questions are still open.
        var question = random.Chance(0.2) || questions.Count == 0
            ? new QuestionId((ulong)random.Below(2), (ulong)random.Below(30))
            : questions[^(1 + random.Below(Math.Min(questions.Count, 12)))];
        question = random.Chance(0.1) ? default : question;
        switch (random.Below(14))
        {
            case 0:
                return new Query(Epoch, question, Key(random), random.Chance(0.5), Stamped(random));
            case 1 or 2:
                return new QueryReply(Epoch, question, Stamped(random), random.Chance(0.5) ? null : Some(random));
            case 3:
                return new Store(Epoch, question, Some(random));
            case 4:
                return new Stored(Epoch, question);
            case 5:
                return new Spread(Epoch, question, [.. Items(random)]);
            case 6:
                return new SpreadReply(Epoch, question);
            case 7:
                return new Compare(Epoch, question, [.. Enumerable.Range(0, SlotDigests.GroupCount).Select(_ => (ulong)random.Below(2))]);
            case 8:
                var groups = Enumerable.Range(0, SlotDigests.GroupCount).Where(_ => random.Chance(0.1)).ToArray();
                return new CompareReply(
                    Epoch, question, groups, [.. groups.Select(g => new SlotDigest((ushort)(g * SlotDigests.GroupSlots), random.Next()))]);
            case 9:
                var keys = Items(random).Select(static i => new KeyStamp(i.Key, i.Stamp)).ToArray();
                return new Page(Epoch, question, Slot.Of(Key(random).Span).Value, default, keys, keys.Length == 0 || random.Chance(0.5));
            case 10:
                return new PageReply(
                    Epoch, question, [.. Items(random)],
                    [.. Items(random).Select(static i => i.Key)],
                    random.Chance(0.3) ? default : Key(random),
                    random.Chance(0.5));
            case 11:
                return new MergeQuery(
                    Epoch, question, Key(random),
                    random.Chance(0.3) ? null : new StretchDigests(random.Chance(0.3) ? default : Key(random)));
            case 12:
                var merged = Items(random);
                return new MergeReply(Epoch, question, merged, merged.Count == 0 || random.Chance(0.5));
            default:
                var range = Items(random);
                return random.Chance(0.2) ? new RangeQuery(Epoch, question, Key(random), default, 1 + random.Below(int.MaxValue - 1))
                    : new RangeReply(Epoch, question, range, range.Count == 0 || random.Chance(0.5));
        }
    }

    private static ReadOnlyMemory<byte> Key(Dice random) =>
        random.Chance(0.02) ? new byte[Item.MaxKeyBytes] : Text.B($"k{random.Below(6)}");

    // Distinct keys in order.
    private static List<Item> Items(Dice random)
    {
        var items = new SortedDictionary<ReadOnlyMemory<byte>, Item>(KeyOrder.Instance);
        for (var count = random.Below(5); count > 0; count--)
        {
            var item = Some(random);
            items[item.Key] = item;
        }

        return [.. items.Values];
    }

    private static Stamp Stamped(Dice random) =>
        new(
            random.Chance(0.2)
                ? default
                : new Version(
                    (uint)random.Below(3), (uint)random.Below(4),
                    Counters[random.Below(Counters.Length)],
                    random.Chance(0.5) ? ulong.MaxValue : (ulong)random.Below(3)),
            random.Chance(0.2));

    private static Item Some(Dice random)
    {
        var (key, stamp) = (Key(random), Stamped(random));
        return stamp.Expired || random.Chance(0.3) ? Item.Gone(key, stamp)
            : Item.Of(
                key, stamp, new byte[random.Below(60)],
                random.Chance(0.3) ? 1 + random.Below(2000) : random.Chance(0.1) ? long.MaxValue : 0);
    }

    /// <summary>A random generator as a class, so that all methods share its state.</summary>
    private sealed class Dice(ulong seed)
    {
        private SplitMix64 _random = new(seed);

        public int Below(int bound) => (int)_random.Below(bound);

        public bool Chance(double p) => _random.Chance(p);

        public ulong Next() => _random.Next();
    }
}
