using Flotilla.Calls.Sessions;
using Flotilla.Primitives;
using Flotilla.Shards.Requests;
using Flotilla.Topology;

namespace Flotilla.Calls.Tests;

public sealed class WriteSessionTests
{
    [Theory]
    [InlineData(0UL)]
    [InlineData(63UL)]
    [InlineData(4095UL)]
    [InlineData((1UL << 34) + 17)]
    public void The_mark_is_the_first_sequence_without_an_answer(ulong first)
    {
        var session = New(first);
        var random = new Random((int)(first % 1000));
        var open = new SortedSet<ulong>();
        var next = first;
        for (var step = 0; step < 50_000; step++)
        {
            if (random.Next(100) < 51)
            {
                var mark = open.Count == 0 ? next : open.Min;
                var once = session.Fits(1) ? session.Begin() : null;
                if (next - mark >= SessionBook.Window)
                {
                    Assert.Null(once);
                    continue;
                }

                Assert.Equal(new WriteIdentity.InSession(session.Id, next, mark), once);
                open.Add(next++);
            }
            else if (open.Count > 0)
            {
                // Mostly ends the first open write, so that the window moves.
                var ended = random.Next(3) == 0 ? open.ElementAt(random.Next(open.Count)) : open.Min;
                open.Remove(ended);
                session.End(ended);
            }
        }
    }

    [Fact]
    public void A_window_of_answers_in_any_order_frees_capacity_for_another_window()
    {
        var session = New(5);
        var order = Enumerable.Range(5, SessionBook.Window).Select(i => (ulong)i).ToArray();
        for (var round = 0; round < 3; round++)
        {
            Assert.True(session.Fits(SessionBook.Window));
            Assert.False(session.Fits(SessionBook.Window + 1));
            var begun = order.Select(_ => (session.Begin().Sequence, session.HasCapacity)).ToArray();
            Assert.Equal(SessionBook.Window, begun.Distinct().Count());
            Assert.Equal((SessionBook.Window / 2) - 1, begun.Count(static b => b.HasCapacity));
            Assert.False(session.Fits(1));
            Assert.False(session.HasCapacity);
            Random.Shared.Shuffle(begun);
            foreach (var (sequence, _) in begun)
            {
                session.End(sequence);
            }

            Assert.True(session.HasCapacity);
        }
    }

    [Fact]
    public void A_forgotten_session_hands_out_nothing()
    {
        var session = New(1);
        session.IsForgotten = true;
        Assert.False(session.Fits(1));
        Assert.False(session.HasCapacity);
    }

    [Fact]
    public void First_sequences_lie_far_apart()
    {
        var chance = new SplitMix64(1);
        var drawn = Enumerable.Range(0, 100).Select(_ => WriteSession.DrawFirst(ref chance) / SessionBook.Window).ToArray();
        Assert.Equal(drawn.Length, drawn.Distinct().Count());
    }

    private static WriteSession New(ulong first) => new(new ShardId(1), new SessionId(new(7), 2), first, SessionBook.Window);
}
