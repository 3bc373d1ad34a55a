using Flotilla.Shards.Admission;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Transactions;
using Flotilla.Shards.Tests.Harness;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Transactions.StepWords;

namespace Flotilla.Shards.Tests.Transactions;

/// <summary>What replicas do with requests that meet a part.</summary>
public sealed class WaitingTests
{
    private readonly Fleet _fleet = Fleet.Led(3);

    [Fact]
    public void Writes_wait_in_their_order_and_other_keys_do_not()
    {
        var prepared = Send(Prepare(1, Count("a")));
        RequestId[] writes = [Send(Command.Increment(B("a"), 10)), Send(Command.Increment(B("a"), 100))];
        Assert.Equal(ResultCode.Ok, Run(Count("{a}other")).Code);
        Assert.Equal(ResultCode.Locked, _fleet.Result(_fleet.Execute(_fleet.Leader, Count("a"), deadlineMs: 200)).Code);
        Run(Commit(1, _fleet.Result(prepared)));
        Assert.Equal("11 111", string.Join(' ', writes.Select(write => Text(_fleet.Result(write).Value))));
    }

    [Fact]
    public void Waiting_requests_are_counted_by_their_reason()
    {
        var admission = _fleet.Leader.Replica!.Admission;
        var prepared = Run(Prepare(1, Count("a")));
        var write = Send(Count("a"));
        _fleet.Get(_fleet.Leader, "a");
        _fleet.Run(50);
        Send(Count("b"));
        Send(Count("c"));
        _fleet.Get(_fleet.Leader, "d");
        Assert.Equal("Lock 2, Proposal 1, Commit 1, Read 1", Counts());
        Assert.Equal(5, admission.Count);

        Run(Commit(1, prepared));
        Assert.Equal(ResultCode.Ok, _fleet.Result(write).Code);
        Assert.Equal("", Counts());

        string Counts() => string.Join(", ", Enum.GetValues<WaitReason>()
            .Where(reason => admission.CountOf(reason) > 0).Select(reason => $"{reason} {admission.CountOf(reason)}"));
    }

    [Fact]
    public void A_step_waits_only_for_younger_ones()
    {
        Run(Prepare(5, Count("a")));
        Assert.IsType<Reason.Conflict>(Run(Prepare(6, Count("a"))).Reason);
        var (older, oldest) = (Send(Prepare(4, Count("a"))), Send(Decide(3, Count("a"))));
        Assert.IsType<Reason.Conflict>(_fleet.Result(older).Reason);
        Run(Drop(5));
        Assert.Equal(ResultCode.Ok, _fleet.Result(oldest).Code);
    }

    [Fact]
    public void A_reservation_waits_for_parts_and_then_keeps_only_new_parts_off()
    {
        Run(Prepare(1, Count("a")));
        var reserve = Send(InOrder(StepKind.Reserve, 5, Count("a")));
        _fleet.Run(100);
        Assert.Null(_fleet.Code(reserve));
        Run(Drop(1));
        Assert.Equal(ResultCode.Ok, _fleet.Result(reserve).Code);
        Assert.Equal("1", Text(Run(Command.Increment(B("a"), 1)).Value));
        Assert.IsType<Reason.Conflict>(Run(Prepare(2, Count("a"))).Reason);

        var older = Send(InOrder(StepKind.Prepare, 3, Count("a")));
        _fleet.Run(100);
        Assert.Null(_fleet.Code(older));
        Assert.Equal(Attempt(5).Mark, Run(Decide(5, Count("a"))).Version);
        _fleet.Run(100);
        Assert.Equal(ResultCode.Ok, _fleet.Code(older));
    }

    [Fact]
    public void A_reservation_ends_with_a_Finish_or_with_its_timeout()
    {
        Run(InOrder(StepKind.Reserve, 1, Count("a")));
        Run(InOrder(StepKind.Reserve, 2, Count("b")));
        Run(Drop(1));
        Assert.Equal(ResultCode.Ok, Run(Prepare(3, Count("a"))).Code);
        var waiting = _fleet.Execute(_fleet.Leader, InOrder(StepKind.Prepare, 4, Count("b")), deadlineMs: 5000);
        _fleet.Run(800);
        Assert.Null(_fleet.Code(waiting));
        _fleet.Run(300);
        Assert.Equal(ResultCode.Ok, _fleet.Code(waiting));
    }

    [Fact]
    public void Steps_wait_for_capacity_and_get_it_one_at_a_time()
    {
        var first = Enumerable.Range(1, 9).Select(number => Run(Large((uint)number)).Code).ToArray();
        Assert.All(first, static code => Assert.Equal(ResultCode.Ok, code));
        RequestId[] waiting = [Send(Large(10)), Send(Large(11))];
        Assert.Equal(ResultCode.Ok, Run(Count("k11")).Code);

        Run(Drop(1));
        Assert.Equal(ResultCode.Ok, _fleet.Result(waiting[0]).Code);
        _fleet.Run(50);
        Assert.Null(_fleet.Code(waiting[1]));
        Run(Drop(2));
        Assert.Equal(ResultCode.Ok, _fleet.Result(waiting[1]).Code);

        static Command Large(uint number) =>
            InOrder(StepKind.Prepare, number, Command.Atomic([Command.Put(B($"k{number}"), new byte[1_000_000])]));
    }

    [Fact]
    public void A_waiting_step_that_its_gateway_has_dropped_makes_no_part()
    {
        Run(Prepare(1, Count("a")));
        var waiting = Send(InOrder(StepKind.Prepare, 2, Count("a")));
        Run(Drop(2));
        Run(Drop(1));
        Assert.IsType<Reason.Conflict>(_fleet.Result(waiting).Reason);
        Assert.False(_fleet.Leader.Replica!.Transactions.HasParts);
    }

    [Fact]
    public void Reads_wait_for_the_part_that_they_find_but_not_for_the_next()
    {
        var (prepared, follower) = (Run(Prepare(1, Count("a"))), _fleet.Nodes.First(node => node != _fleet.Leader));
        var (get, scan, elsewhere) = (_fleet.Get(follower, "a"), _fleet.Scan(follower, ScanOf()), _fleet.Scan(follower, ScanOf("b")));
        var together = _fleet.Scan(follower, ScanOf() with { Keys = [B("a"), B("b")] });
        Assert.Equal(ResultCode.NotFound, _fleet.Result(_fleet.Get(follower, "a", stale: true)).Code);
        _fleet.Run(200);
        Assert.Equal((null, elsewhere), (_fleet.Code(get), Assert.Single(_fleet.Pages).Key));

        // Both go into one entry.
        foreach (var step in new[] { Commit(1, prepared), Prepare(2, Count("a")) })
        {
            _fleet.Leader.Replica!.Admission.Execute(_fleet.NextId(), step, _fleet.Now.PlusMs(1000), _fleet.Clock(_fleet.Leader));
        }

        _fleet.Step(_fleet.Leader);
        Assert.Equal(("1", "a"), (Text(_fleet.Result(get).Value), Keys(_fleet.Pages[scan])));
        Assert.Equal(ResultCode.VersionMismatch, _fleet.Pages[together].Code);
    }

    [Fact]
    public void A_repeated_Decide_gets_its_result_although_an_older_part_has_its_key()
    {
        var session = SessionId.Of(Run(Command.OpenSession()));
        Run(Decide(2, Count("a")).In(session, 1));
        Run(Prepare(1, Count("a")));
        Assert.Equal(Attempt(2).Mark, Run(Decide(2, Count("a")).In(session, 1, isRetry: true)).Version);
    }

    [Fact]
    public void Steps_for_another_group_and_malformed_ones_have_no_effect()
    {
        Assert.IsType<Reason.Conflict>(Run(Decide(1, Count("a"), anchor: There)).Reason);
        Assert.Equal(ResultCode.NotLeader, Run(new Settlement.Abort(There.Group, Here.Group, [Attempt(1)]).ToCommand()).Code);
        foreach (var step in new[] { Prepare(1, Count("a")), Abort(1) })
        {
            Assert.All(
                Enumerable.Range(0, step.Value.Length),
                length => Assert.Equal(ResultCode.BadRequest, Run(step with { Value = step.Value[..length] }).Code));
        }

        Assert.Equal((true, 0), (_fleet.Leader.Replica!.Transactions.IsEmpty, _fleet.Leader.Replica.Keys));
    }

    private RequestId Send(Command command) => _fleet.Execute(_fleet.Leader, command);

    private CommandResult Run(Command command) => _fleet.Result(Send(command));
}
