using Flotilla.Node.Gateways;
using Flotilla.Raft;

namespace Flotilla.Node.Tests.Parts;

public sealed class LongWritesTests
{
    private static readonly Instant Never = new(long.MaxValue / 4);

    [Fact]
    public async Task Turns_come_in_order_and_never_take_more_than_there_is_but_for_one()
    {
        const int most = 1000;
        var random = new Random(11);
        var turns = new LongWrites(most);
        var requested = new Queue<(int Bytes, Task<bool> Turn)>();
        var taken = new List<int>();
        for (var step = 0; step < 2000; step++)
        {
            if (taken.Count == 0 || random.Next(2) == 0)
            {
                var bytes = random.Next(10) == 0 ? most * 2 : random.Next(1, 600);
                requested.Enqueue((bytes, turns.TakeAsync(bytes, Never).AsTask()));
            }
            else
            {
                var at = random.Next(taken.Count);
                var bytes = taken[at];
                taken.RemoveAt(at);
                turns.Return(bytes);
            }

            // The next write is admitted if and only if there is capacity for it.
            while (requested.TryPeek(out var next) && (taken.Count == 0 || taken.Sum() + next.Bytes <= most))
            {
                Assert.True(await next.Turn);
                requested.Dequeue();
                taken.Add(next.Bytes);
            }

            Assert.All(requested, static waiting => Assert.False(waiting.Turn.IsCompleted));
        }
    }

    [Fact]
    public async Task Who_gives_up_keeps_nobody_behind_it_waiting()
    {
        var turns = new LongWrites(100);
        Assert.True(await turns.TakeAsync(100, Never));
        Assert.False(await turns.TakeAsync(100, new Instant(0)));
        var next = turns.TakeAsync(60, Never).AsTask();
        turns.Return(100);
        Assert.True(await next);
        Assert.True(await turns.TakeAsync(40, Never));
    }
}
