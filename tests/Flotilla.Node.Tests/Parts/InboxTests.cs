using Flotilla.Node.Replicas.Loops;
using Flotilla.Raft;

namespace Flotilla.Node.Tests.Parts;

public sealed class InboxTests
{
    [Fact]
    public void A_batch_holds_everything_that_waited_in_order()
    {
        var inbox = Make(1000, 1 << 20);
        for (ulong i = 0; i < 600; i++)
        {
            Assert.Equal(Posted.Taken, inbox.TryPostCall(Input(i), 10));
        }

        Assert.Equal(Enumerable.Range(0, 600).Select(i => (ulong)i), Numbers(inbox.Take()));
        Assert.Empty(Numbers(inbox.Take()));
    }

    [Fact]
    public void A_deferred_input_causes_no_step_and_comes_before_later_inputs()
    {
        var wakes = 0;
        var inbox = new Inbox(new InboxBound(2, 100), new InboxBound(2, 100), new InboxBound(2, 100), () => wakes++);

        inbox.PostDeferred([Input(1)]);
        Assert.Equal((true, 0), (inbox.IsEmpty, wakes));

        Assert.Equal(Posted.Taken, inbox.TryPostMessage(Input(2), 10));
        inbox.PostDeferred([Input(3)]);
        Assert.False(inbox.IsEmpty);
        Assert.Equal([1UL, 2, 3], Numbers(inbox.Take()));
        Assert.True(inbox.IsEmpty);
    }

    [Fact]
    public void Deferred_writes_wake_nobody_until_a_read_follows_and_keep_their_order()
    {
        var wakes = 0;
        var inbox = Make(1000, 1 << 20, () => wakes++);
        inbox.DeferWrites();

        Assert.Equal(Posted.Taken, inbox.TryPostCall(Input(1), 10, isWrite: true));
        inbox.WakeReader();
        Assert.Equal((true, 0), (inbox.IsEmpty, wakes));

        Assert.Equal(Posted.Taken, inbox.TryPostCall(Input(2), 10));
        inbox.WakeReader();
        Assert.Equal((false, 1), (inbox.IsEmpty, wakes));
        Assert.Equal([1UL, 2], Numbers(inbox.Take()));
    }

    [Fact]
    public void Writes_are_deferred_only_while_they_are_few_and_only_until_the_next_step()
    {
        var inbox = Make(1000, 1 << 20);
        inbox.DeferWrites();
        inbox.TryPostCall(Input(1), 10, requests: RequestGathering.EnoughRequests - 1, isWrite: true);
        Assert.True(inbox.IsEmpty);
        inbox.TryPostCall(Input(2), 10, isWrite: true);
        Assert.False(inbox.IsEmpty);

        inbox.Take();
        inbox.TryPostCall(Input(3), 10, isWrite: true);
        Assert.False(inbox.IsEmpty);
    }

    [Fact]
    public void Over_the_bounds_calls_are_refused_and_reports_are_not()
    {
        var few = Make(2, 1 << 20);
        Assert.Equal(Posted.Taken, few.TryPostCall(Input(1), 10));
        Assert.Equal(Posted.Taken, few.TryPostCall(Input(2), 10));
        Assert.Equal(Posted.Full, few.TryPostCall(Input(3), 10));
        Assert.True(few.Post(Input(4)));
        Assert.Equal([1UL, 2, 4], Numbers(few.Take()));
        Assert.Equal(Posted.Taken, few.TryPostCall(Input(5), 10));

        var small = Make(100, 100);
        Assert.Equal(Posted.Taken, small.TryPostCall(Input(1), 1000));
        Assert.Equal(Posted.Full, small.TryPostCall(Input(2), 1));
        small.Take();
        Assert.Equal(Posted.Taken, small.TryPostCall(Input(3), 60));
        Assert.Equal(Posted.Full, small.TryPostCall(Input(4), 60));
    }

    [Fact]
    public void Calls_that_fill_their_bound_take_no_capacity_from_messages_nor_messages_from_calls()
    {
        var inbox = new Inbox(new InboxBound(2, 100), new InboxBound(3, 1000), new InboxBound(1, 10), static () => { });
        Assert.Equal(Posted.Taken, inbox.TryPostRegister(Input(0), 20));
        Assert.Equal(Posted.Full, inbox.TryPostRegister(Input(0), 1));
        Assert.Equal(Posted.Taken, inbox.TryPostCall(Input(1), 90));
        Assert.Equal(Posted.Full, inbox.TryPostCall(Input(2), 90));
        Assert.Equal(Posted.Taken, inbox.TryPostMessage(Input(3), 2000));
        Assert.Equal(Posted.Full, inbox.TryPostMessage(Input(4), 1));
        Assert.Equal(Posted.Taken, inbox.TryPostCall(Input(5), 10));
        Assert.Equal(Posted.Full, inbox.TryPostCall(Input(6), 0));
        Assert.Equal([0UL, 1, 3, 5], Numbers(inbox.Take()));
        Assert.Equal(Posted.Taken, inbox.TryPostRegister(Input(6), 5));
        Assert.Equal(Posted.Taken, inbox.TryPostCall(Input(7), 90));
        Assert.Equal(Posted.Taken, inbox.TryPostMessage(Input(8), 900));
        Assert.Equal(Posted.Taken, inbox.TryPostMessage(Input(9), 100));
    }

    [Fact]
    public void A_closed_inbox_gives_back_what_waits_and_takes_nothing_more()
    {
        var inbox = Make(10, 1000);
        inbox.Post(Input(1));
        Assert.Equal([1UL], inbox.Close().Select(i => i.Number));
        Assert.Equal(Posted.Closed, inbox.TryPostCall(Input(2), 1));
        Assert.Equal(Posted.Closed, inbox.TryPostMessage(Input(2), 1));
        Assert.False(inbox.Post(Input(3)));
        Assert.Empty(Numbers(inbox.Take()));
    }

    [Fact]
    public async Task Nothing_that_many_threads_post_is_lost_and_each_report_wakes_the_reader()
    {
        const int Writers = 4;
        const int Each = 20_000;
        using var woken = new AutoResetEvent(false);
        var inbox = Make(int.MaxValue, long.MaxValue, () => woken.Set());
        var writers = Enumerable.Range(0, Writers).Select(w => Task.Run(() =>
        {
            for (var i = 0; i < Each; i++)
            {
                inbox.Post(Input(((ulong)w << 32) | (uint)i));
            }
        })).ToArray();
        var next = new ulong[Writers];
        var seen = 0;
        while (seen < Writers * Each)
        {
            Assert.True(woken.WaitOne(60_000));
            foreach (var input in inbox.Take())
            {
                var writer = (int)(input.Number >> 32);
                Assert.Equal(next[writer]++, input.Number & uint.MaxValue);
                seen++;
            }
        }

        await Task.WhenAll(writers);
    }

    private static Inbox Make(int maxItems, long maxBytes, Action? wake = null)
    {
        var bound = new InboxBound(maxItems, maxBytes);
        return new Inbox(bound, bound, bound, wake ?? (static () => { }));
    }

    private static LoopInput Input(ulong number) => new(LoopInputKind.Persisted, null, null, default(NodeId), number);

    private static ulong[] Numbers(ReadOnlySpan<LoopInput> inputs)
    {
        var numbers = new ulong[inputs.Length];
        for (var i = 0; i < inputs.Length; i++)
        {
            numbers[i] = inputs[i].Number;
        }

        return numbers;
    }
}
