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
    private ClientState _client = null!;
    private RoundPlanner _planner = null!;

    public RoundPlannerTests() => Connect(isCluster: false);

    // The keys b and c have shards of their own. Transactions are shown in braces, and checked reads in parentheses.
    [Theory]
    [InlineData("SET a 1, SET b 1, SET c 1", "{set set set}")]
    [InlineData("SET a 1, SET b 1", "Put")]
    [InlineData("SET a 1, INCR {a}1, SET b 1, GET c", "[set incr]")]
    [InlineData("SET a 1, SET a1 1", "{set set}")]
    [InlineData("GET a, SET a1 1, GET a2", "{get set get}")]
    [InlineData("DEL a b, SET c 1, RPUSH a 1", "{del set rpush}")]
    [InlineData("SET a 1, GET b, SET c 1, GET a", "{set get set}")]
    [InlineData("GET a, SET b 1, SET c 1, SET a 1", "Get")]
    [InlineData("GET a, HLEN b, GET a1, SET c 1", "(get get) (hlen)")]
    [InlineData("GET a, GET a1", "(get get)")]
    [InlineData("SET a 1, SET b 1, SET c 1, EVAL x 1 a, SET b 1", "{set set set}")]
    [InlineData("SET a 1, SET b 1, SET c 1, SORT a, SET b 1", "{set set set}")]
    [InlineData("SET a 1, SET b 1, SET c 1, SET dead 1, SET b 1", "{set set set}")]
    [InlineData("SET dead 1, SET a 1, SET b 1, SET c 1", "Put")]
    public void A_round_of_the_standalone_port_keeps_the_order_across_slots(string pipeline, string requests) =>
        Assert.Equal(requests, Plan(pipeline.Split(", ")));

    [Fact]
    public void Until_an_upgrade_is_finished_the_slots_take_turns()
    {
        _shards.Capabilities = new ShardCapabilities(FormatLevel.OrderedPipelines - 1, ShardReplication.Log);
        Assert.Equal("Put", Plan("SET a 1", "SET b 1", "SET c 1"));
        Assert.Equal("Get", Plan("GET a", "GET b", "GET c"));
    }

    [Fact]
    public void The_slots_of_a_leaderless_mode_do_not_wait_for_each_other()
    {
        _shards.Capabilities = new ShardCapabilities(FormatLevel.Newest, ShardReplication.Registers);
        Assert.Equal("Put Get Put", Plan("SET a 1", "GET b", "SET c 1"));
    }

    [Fact]
    public void On_the_cluster_port_each_slot_gets_one_sub_batch_with_its_commands_in_order()
    {
        Connect(isCluster: true);
        var plan = _planner.Plan(Queue("INCR a", "HLEN b", "STRLEN {a}1", "EXISTS b"));
        Assert.Equal("[incr strlen] [hlen exists]", Describe(plan));
        Assert.Equal([new(0, 0), new(1, 1), new(2, 0), new Assignment(3, 1)], plan.Assignments);
    }

    [Fact]
    public void A_single_command_for_a_slot_becomes_a_plain_request_if_one_has_the_same_meaning()
    {
        Connect(isCluster: true);
        Assert.Equal("Put Get Delete [incr]", Plan("SET a 1", "GET b", "DEL c", "INCR d"));
    }

    [Theory]
    [InlineData(FormatLevel.Newest, ShardReplication.Log, "[set incr get]")]
    [InlineData(FormatLevel.Newest, ShardReplication.Registers, "Put Increment")]
    [InlineData(FormatLevel.Oldest, ShardReplication.Log, "[set incr get]")]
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
    public void A_command_that_may_be_refused_waits_and_on_the_cluster_port_holds_back_only_its_own_slot()
    {
        string[] pipeline = ["INCR a", $"INCR {{a}}{new string('k', 5000)}", "STRLEN a", "DECR b"];
        Assert.Equal("[incr]", Plan(pipeline));
        Connect(isCluster: true);
        Assert.Equal("[incr] [decr]", Plan(pipeline));
    }

    [Theory]
    [InlineData(0, "[incr]")]
    [InlineData(2 * BytesPerCommand, "[incr decr]")]
    [InlineData(3 * BytesPerCommand, "{incr decr incr}")]
    public void The_memory_budget_ends_a_round_but_never_before_its_first_command(long bytes, string requests)
    {
        _budget.Bytes = bytes;
        Assert.Equal(requests, Plan("INCR a", "DECR a", "INCR a1"));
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
    public void A_write_to_several_slots_that_can_share_no_transaction_goes_alone()
    {
        var plan = _planner.Plan(Queue("MSETNX a 1 b 2", "INCR a", "MGET b c", "DECR c", "STRLEN d"));
        Assert.Empty(plan.Requests);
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
        Assert.Equal(DispatchKind.SubBatch, commands[0].Dispatch);
    }

    // A batch is shown as its commands in brackets, and a plain request as its kind.
    private static string Describe(RoundPlan plan) => string.Join(' ', plan.Requests.Select(static request =>
        request.Kind is CommandKind.RedisBatch or CommandKind.RedisRead ? Describe(RedisBatch.Decode(in request)) : $"{request.Kind}"));

    private static string Describe(DecodedBatch batch)
    {
        var names = string.Join(' ', batch.Commands.Select(static one => one.Command.Name));
        return batch.Head switch
        {
            { Form: BatchForm.Pipeline } => $"{{{names}}}",
            { Start: not null } => $"({names})",
            _ => $"[{names}]",
        };
    }

    private static RespCommand Parse(string line)
    {
        using var reader = new RespReader(new RespLimits());
        var bytes = Encoding.ASCII.GetBytes($"{line}\r\n");
        bytes.CopyTo(reader.FreeSpace(bytes.Length));
        reader.Took(bytes.Length);
        Assert.True(reader.TryRead(out var command));
        return command;
    }

    private void Connect(bool isCluster)
    {
        var server = new ServerContext(new RequestLimits(), new Served(new FakeGateway()));
        var address = new IPEndPoint(IPAddress.Loopback, 0);
        _client = new ClientState(server, new ClientEnds(1, address, address, isCluster, IsReplica: false), new ConnectionSecurity());
        _planner = new RoundPlanner(_client, _shards, _budget);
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

        public ShardCapabilities CapabilitiesOf(Slot slot) => Capabilities with { Shard = new ShardId(NumberOf(slot)) };

        public bool MayWait(ReadOnlySpan<byte> key) => Ascii.Equals(key, "dead");

        public ReadStart StartOfReads(Slot slot) => new(new Raft.GroupId((ulong)NumberOf(slot)), default);

        private static int NumberOf(Slot slot) => 2 + Array.IndexOf([Slot.Of("b"u8), Slot.Of("c"u8)], slot);
    }

    private sealed class Budget : IMemoryBudget
    {
        public long Bytes { get; set; } = long.MaxValue;

        public int BytesOf(in QueuedCommand command) => BytesPerCommand;

        public bool TryFit(long bytes) => bytes <= Bytes;
    }
}
