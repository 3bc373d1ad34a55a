using Flotilla.Raft;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Tests.Harness;
using Flotilla.Shards.Tests.Redis;
using static Flotilla.Shards.Tests.Harness.Words;
using static Flotilla.Shards.Tests.Redis.Batches;

namespace Flotilla.Shards.Tests;

/// <summary>No entry needs more memory than its leader has allowed, whatever the leader has estimated.</summary>
public sealed class EntryBudgetTests
{
    private static readonly EntryLimits Small = EntryLimits.Default with { BudgetBytes = 25_000 };
    private static readonly string Fill = $"RPUSH {{a}}list {Long(5000)} {Long(5000)}";

    private readonly TwoReplicas _replicas = new() { Limits = Small };

    [Fact]
    public void An_entry_carries_its_limits_and_one_without_them_has_the_earlier_format()
    {
        Command[] commands = [Multi("DEL a")];
        _ = CommandCodec.Decode(CommandCodec.Encode(7, commands, Small), [], out var limits);
        Assert.Equal(Small, limits);

        var earlier = CommandCodec.Encode(7, commands);
        _ = CommandCodec.Decode(earlier, [], out limits);
        Assert.Equal(5, earlier[0]);
        Assert.Same(EntryLimits.Unnamed, limits);
    }

    [Fact]
    public void Copies_of_a_source_that_grows_in_the_same_entry_end_with_the_budget_and_puts_go_on()
    {
        var results = _replicas.Apply([Multi(Fill), .. Enumerable.Range(0, 4).Select(Copy), Command.Put(B("k"), B("v"))]);
        Assert.Equal("Ok Ok Ok Postponed Postponed Ok", Shown(results));
        Assert.Equal(":2", Replies(_replicas.Apply(Multi("EXISTS {a}0 {a}1 {a}2 {a}3"))[0]));
    }

    [Fact]
    public void A_transaction_is_never_split_and_a_sub_batch_ends_between_its_commands()
    {
        string[] copies = [.. Enumerable.Range(0, 6).Select(static i => $"COPY {{a}}list {{a}}{i} REPLACE")];
        Assert.Equal(":2 :1 :1 :1 :1 :1 :1", Replies(_replicas.Apply(Multi([Fill, .. copies]))[0]));

        var subBatch = RedisBatch.Of([.. copies.Select(ArgumentsOf)], [], new BatchHead(BatchForm.SubBatch, default));
        Assert.Equal(4, RedisBatch.CountOf(in subBatch, _replicas.Apply(subBatch)[0]));
    }

    [Fact]
    public void A_postponed_write_keeps_its_name_and_takes_effect_once()
    {
        var session = SessionId.Of(_replicas.Apply(Opening())[0]);
        var count = Multi("INCR n").In(session, 1);
        var large = Multi("SETRANGE large 30000 x");
        Assert.Equal("Ok Postponed", Shown(_replicas.Apply(large, count)));
        Assert.Equal("Ok Ok Postponed", Shown(_replicas.Apply(count, large, count)));
        Assert.Equal(":1", Replies(_replicas.Apply(count)[0]));
    }

    [Fact]
    public void A_batch_whose_records_have_outgrown_the_limit_does_not_run()
    {
        _replicas.Limits = Small with { NamedBytes = 20_000 };
        var keys = Enumerable.Range(0, 3).Select(static i => B($"{{a}}{i}")).ToList();
        var results = _replicas.Apply(
        [
            .. keys.Select(static key => Command.Put(key, new byte[10_000])),
            Multi("DEL {a}0 {a}1 {a}2"),
            Command.Atomic(keys.ConvertAll(static key => Command.Delete(key))),
            Multi("DEL {a}0 {a}1"),
        ]);
        Assert.Equal("Ok Ok Ok Postponed Postponed Ok", Shown(results));
        Assert.Equal(1, _replicas.Warm.Records.Count);
    }

    [Fact]
    public void A_leader_spreads_copies_over_entries_and_answers_all_in_their_order()
    {
        var fleet = Fleet.Led(3, new ReplicaOptions { Limits = Small });
        var ids = ExecuteTogether(fleet, [Multi(Fill), .. Enumerable.Range(0, 30).Select(Copy)]);
        var copies = ids[1..].ConvertAll(fleet.Result);
        Assert.All(copies, static result => Assert.Equal(":1", Replies(in result)));

        var entries = copies.ConvertAll(static result => result.Version.Counter);
        Assert.Equal(entries.Order(), entries);
        Assert.All(entries.CountBy(static index => index), static entry => Assert.InRange(entry.Value, 1, 3));
    }

    [Fact]
    public void A_leader_refuses_a_deletion_whose_records_grew_after_it_has_measured_them()
    {
        var fleet = Fleet.Led(3);
        fleet.Leader.Replica!.Admission.LimitBatches(10_000, replicas: 1);
        var puts = Enumerable.Range(0, 3).Select(static i => Command.Put(B($"{{a}}{i}"), new byte[10_000]));
        var refusal = fleet.Result(ExecuteTogether(fleet, [.. puts, Multi("DEL {a}0 {a}1 {a}2")])[^1]);
        Assert.Equal((ResultCode.Overloaded, 10_000UL), (refusal.Code, refusal.Version.Counter));
        Assert.Equal(3, fleet.Leader.Replica.Keys);
    }

    private static List<RequestId> ExecuteTogether(Fleet fleet, List<Command> commands)
    {
        var ids = commands.ConvertAll(command =>
        {
            var id = fleet.NextId();
            fleet.Leader.Replica!.Admission.Execute(id, in command, Instant.Never, fleet.Clock(fleet.Leader));
            return id;
        });
        fleet.Step(fleet.Leader);
        return ids;
    }

    private static Command Copy(int number) => Multi($"COPY {{a}}list {{a}}{number}");

    private static Command Multi(params string[] commands) =>
        RedisBatch.Of([.. commands.Select(ArgumentsOf)], [], new BatchHead(BatchForm.Transaction, default));

    private static string Shown(List<CommandResult> results) =>
        string.Join(' ', results.Select(static one => one.Reason is Reason.Busy busy ? $"{busy.Cause}" : $"{one.Code}"));
}
