using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests;
using Flotilla.Testing;
using Flotilla.Testing.Machines;

namespace Flotilla.Server.Tests.Redis;

/// <summary>How much a connection reads ahead of its writes, with the memory of a small node.</summary>
public sealed class ReadAheadTests : RedisTest
{
    private const int ValueBytes = 20_000;

    private static readonly string Set = RedisConnection.Encode("SET", "k", new string('x', ValueBytes));

    private readonly RequestMemory _small = new(8 << 20);
    private readonly TaskCompletionSource<Answer> _commit = new();

    [SimulatedFact(Seeds = "1")]
    public async Task A_connection_reads_on_while_its_writes_commit_but_only_its_share()
    {
        var client = await StartSlowAsync();
        await client.WriteAsync(Set + Set[..100]);
        await Claim.PassAsync(0.1);
        var before = _small.Held;
        var sending = client.WriteAsync(Set[100..] + Sets(198));
        await Claim.PassAsync(0.1);
        Assert.InRange(_small.Held - before, 256 << 10, 1 << 20);

        Commit();
        await sending;
        await ExpectAsync(client, 200);
        Assert.Equal(200, Store.Writes.Count);
        Assert.Equal(0, _small.Held);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Many_bulk_loads_leave_memory_to_others_and_none_is_refused()
    {
        List<RedisConnection> clients = [await StartSlowAsync()];
        while (clients.Count < 30)
        {
            clients.Add(await OpenAsync());
        }

        var sending = clients.ConvertAll(static client => client.WriteAsync(Sets(40)));
        await Claim.ThroughoutAsync(0.2, () => _small.Held < _small.MaxBytes * 2 / 3, "a third of the memory is free");
        Commit();
        await Task.WhenAll(sending);
        await Task.WhenAll(clients.Select(static client => ExpectAsync(client, 40)));
        Assert.Equal(0, _small.Held);
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_client_that_never_reads_holds_bounded_memory_until_it_leaves()
    {
        var client = await StartAsync(options => options with { Memory = _small });
        var sending = client.WriteAsync(string.Concat(Enumerable.Repeat(Set + "GET k\r\n", 600)));
        await Claim.ThroughoutAsync(1, () => _small.Held <= _small.MaxBytes * 2 / 3, "a third of the memory is free");
        Assert.False(sending.IsCompleted);
        Assert.Equal("+OK", await (await OpenAsync()).CallAsync("SET", "other", new string('x', 500_000)));
        client.Dispose();
        await Claim.WithinAsync(0.1, () => _small.Held == 0, "the memory is free");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Commands_before_the_end_of_the_stream_are_all_answered()
    {
        var client = await StartSlowAsync();
        await client.WriteAsync(Sets(32) + Set[..100]);
        client.EndSending();
        await Claim.PassAsync(0.1);
        Commit();
        await ExpectAsync(client, 32);
        Assert.Null(await client.ReadAsync());
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_client_that_blocks_after_a_bulk_load_returns_its_memory()
    {
        var client = await StartAsync(options => options with { Memory = _small });
        await client.WriteAsync(Sets(20) + "WAIT 9 0\r\n");
        await ExpectAsync(client, 20);
        await Claim.WithinAsync(0.1, () => _small.Held == 0, "the memory is free");
    }

    [SimulatedFact(Seeds = "1")]
    public async Task Clients_that_are_idle_or_gone_or_read_nothing_keep_no_other_from_gathering()
    {
        var client = await StartAsync();
        Assert.Equal("+OK", await client.CallAsync("SET", "long", new string('x', 1 << 20)));
        for (var i = 0; i < 24; i++)
        {
            var other = await OpenAsync();
            await other.WriteAsync(Sets(3) + (i < 8 ? "GET long\r\nGET long\r\nGET long\r\n" : ""));
            if (i >= 16)
            {
                other.Dispose();
            }

            await Claim.PassAsync(0.01);
        }

        var before = Memory.Held;
        Store.AnswerAll(() => _commit.Task);
        await client.WriteAsync(Sets(20));
        await Claim.WithinAsync(0.1, () => Memory.Held - before >= 20 * ValueBytes, "all commands are received");
        Commit();
        await ExpectAsync(client, 20);
    }

    private static string Sets(int count) => string.Concat(Enumerable.Repeat(Set, count));

    private static async Task ExpectAsync(RedisConnection client, int replies)
    {
        for (var i = 0; i < replies; i++)
        {
            Assert.Equal("+OK", await client.ReadAsync());
        }
    }

    private Task<RedisConnection> StartSlowAsync()
    {
        Store.AnswerAll(() => _commit.Task);
        return StartAsync(options => options with { Memory = _small });
    }

    private void Commit() => _commit.SetResult(FakeGateway.Answered(ResultCode.Ok));
}
