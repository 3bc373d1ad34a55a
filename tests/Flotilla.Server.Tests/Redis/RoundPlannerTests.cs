using System.Net;
using System.Text;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Primitives;
using Flotilla.Server.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Server.Redis.Pipeline;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Topology;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Tests.Redis;

/// <summary>Which requests the planner builds from a pipeline. These tests need no socket and no server.</summary>
public sealed class RoundPlannerTests
{
    private const int BytesPerCommand = 1000;

    private readonly FakeShards _shards = new();
    private readonly Budget _budget = new();
    private readonly ClientState _client;
    private readonly RoundPlanner _planner;

    public RoundPlannerTests()
    {
        var server = new ServerContext(new RequestLimits(), new Served(new FakeGateway()));
        var address = new IPEndPoint(IPAddress.Loopback, 0);
        var ends = new ClientEnds(1, address, address, IsCluster: false, IsReplica: false);
        _client = new ClientState(server, ends, new ConnectionSecurity());
        _planner = new RoundPlanner(_client, _shards, _budget);
    }

    [Fact]
    public void Each_slot_gets_one_sub_batch_with_its_commands_in_order()
    {
        var plan = _planner.Plan(Queue("INCR a", "HLEN b", "STRLEN {a}1", "EXISTS b"));
        Assert.Equal("[incr strlen] [hlen exists]", Describe(plan));
        Assert.Equal([new(0, 0), new(1, 1), new(2, 0), new Assignment(3, 1)], plan.Assignments);
    }

    [Fact]
    public void A_single_command_for_a_slot_becomes_a_plain_request_if_one_has_the_same_meaning() =>
        Assert.Equal("Put Get Delete [incr]", Plan("SET a 1", "GET b", "DEL c", "INCR d"));

    [Theory]
    [InlineData(FormatLevel.Newest, ShardReplication.Log, "[set incr get]")]
    [InlineData(FormatLevel.Newest, ShardReplication.Registers, "Put Increment")]
    [InlineData(FormatLevel.RedisCommands, ShardReplication.Log, "Put [incr]")]
    [InlineData(FormatLevel.Oldest, ShardReplication.Log, "Put Increment")]
    public void The_capabilities_of_a_shard_decide_between_sub_batches_and_plain_requests(
        int level, ShardReplication replication, string requests)
    {
        _shards.Capabilities = new ShardCapabilities(level, replication);
        Assert.Equal(requests, Plan("SET a 1", "INCR {a}1", "GET a"));
    }

    [Fact]
    public void All_commands_in_a_database_share_one_sub_batch()
    {
        _client.Select(new DatabaseChoice(1));
        Assert.Equal("[set mget]", Plan("SET a 1", "MGET b c"));
    }

    [Fact]
    public void A_command_that_may_be_refused_waits_and_holds_back_only_its_own_slot() =>
        Assert.Equal("[incr] [decr]", Plan("INCR a", $"INCR {{a}}{new string('k', 5000)}", "STRLEN a", "DECR b"));

    [Theory]
    [InlineData(0, "[incr]")]
    [InlineData(2 * BytesPerCommand, "[incr decr]")]
    [InlineData(3 * BytesPerCommand, "[incr decr] [incr]")]
    public void The_memory_budget_ends_a_round_but_never_before_its_first_command(long bytes, string requests)
    {
        _budget.Bytes = bytes;
        Assert.Equal(requests, Plan("INCR a", "DECR a", "INCR b"));
    }

    [Fact]
    public void An_answered_command_is_not_sent_again()
    {
        var commands = Queue("INCR a", "INCR b", "DECR a");
        commands[1].Answer(":1\r\n"u8.ToArray());
        Assert.Equal("[incr decr]", Describe(_planner.Plan(commands)));
    }

    [Fact]
    public void A_limit_on_sub_batches_lasts_until_the_pipeline_ends()
    {
        _planner.LimitSubBatches(2);
        Assert.Equal("[incr decr]", Plan("INCR a", "DECR a", "STRLEN a"));
        _planner.EndPipeline();
        Assert.Equal("[incr decr strlen]", Plan("INCR a", "DECR a", "STRLEN a"));
    }

    [Fact]
    public void A_write_to_several_slots_uses_them_exclusively()
    {
        var plan = _planner.Plan(Queue("MSET a 1 b 2", "INCR a", "MGET b c", "DECR c", "STRLEN d"));
        Assert.Equal("[strlen]", Describe(plan));
        Assert.Equal(0, Assert.Single(plan.Spanning!.Writes).Index);
        Assert.Empty(plan.Spanning.Reads);
    }

    [Fact]
    public void Reads_of_several_slots_share_them_until_another_command_needs_one()
    {
        var plan = _planner.Plan(Queue("MGET a b", "MGET b c", "INCR c", "MGET c d"));
        Assert.Empty(plan.Requests);
        Assert.Equal([0, 1], plan.Spanning!.Reads);
    }

    [Fact]
    public void A_first_read_of_several_slots_without_memory_is_reported_and_left_unchanged()
    {
        _budget.Bytes = BytesPerCommand;
        var commands = Queue("MGET a b");
        var plan = _planner.Plan(commands);
        Assert.True(plan.FirstLacksMemory);
        Assert.Null(plan.Spanning);
        Assert.Equal(DispatchKind.OwnSubBatch, commands[0].Dispatch);
    }

    // A batch is shown as its commands in brackets, and a plain request as its kind.
    private static string Describe(RoundPlan plan) => string.Join(' ', plan.Requests.Select(static request =>
        request.Kind is CommandKind.RedisBatch or CommandKind.RedisRead
            ? $"[{string.Join(' ', RedisBatch.Decode(in request).Commands.Select(static one => one.Command.Name))}]"
            : $"{request.Kind}"));

    private static RespCommand Parse(string line)
    {
        using var reader = new RespReader(new RespLimits());
        var bytes = Encoding.ASCII.GetBytes($"{line}\r\n");
        bytes.CopyTo(reader.FreeSpace(bytes.Length));
        reader.Took(bytes.Length);
        Assert.True(reader.TryRead(out var command));
        return command;
    }

    private string Plan(params string[] lines) => Describe(_planner.Plan(Queue(lines)));

    private QueuedCommand[] Queue(params string[] lines) => Array.ConvertAll(lines, line =>
    {
        var command = Parse(line);
        var entry = RedisCommand.Find(command, out _)!;
        var slot = _client.SlotOf(entry, command);
        var queued = new QueuedCommand(entry, command) { Slot = slot.GetValueOrDefault(), Spans = slot is null };
        return queued with { Dispatch = _planner.FirstDispatchOf(in queued) };
    });

    private sealed class FakeShards : IShardDirectory
    {
        public ShardCapabilities Capabilities { get; set; } = new(FormatLevel.Newest, ShardReplication.Log);

        public ShardCapabilities CapabilitiesOf(Slot slot) => Capabilities;
    }

    private sealed class Budget : IMemoryBudget
    {
        public long Bytes { get; set; } = long.MaxValue;

        public int BytesOf(in QueuedCommand command) => BytesPerCommand;

        public bool TryFit(long bytes) => bytes <= Bytes;
    }
}
