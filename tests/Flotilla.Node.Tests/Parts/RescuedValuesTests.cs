using Flotilla.Node.Gateways.Watching;
using Flotilla.Raft;
using Flotilla.Shards.State.Watching;
using static Flotilla.Simulation.WholeNodes.GatewayText;
using Version = Flotilla.Data.Version;

namespace Flotilla.Node.Tests.Parts;

/// <summary>A node keeps the dropped values that the watches of any process want, within a limit.</summary>
[Trait("Hazard", "125")]
public sealed class RescuedValuesTests
{
    private const int MaxBytes = 1 << 20;

    private readonly RescuedValues _rescued = new(MaxBytes);
    private readonly FilterAnnouncer _announcer = new();
    private ulong _lastIndex;

    [SimulatedFact(Seeds = "1")]
    public async Task Only_the_values_of_watched_keys_are_kept_and_only_for_some_seconds()
    {
        Watch(Prefix("a/"), Prefix("long/prefix/"), new EventFilter(Bytes("key"), IsKey: true), Prefix("x") with { MaxValueBytes = 0 });
        string[] watched = ["a/", "a/1", "long/prefix/1", "key"];
        string[] others = ["a", "b/1", "long/prefiX/1", "key1", "x"];
        var puts = watched.Concat(others).Select(key => Drop(key, bytes: 200)).ToList();
        Assert.Equal(watched, puts.Where(IsKept).Select(static put => Text(put.Key)), StringComparer.Ordinal);

        await Claim.PassAsync(4.9);
        Assert.True(IsKept(puts[0]));
        await Claim.PassAsync(5.2);
        Assert.False(IsKept(puts[0]));
    }

    [SimulatedFact(Seeds = "1")]
    public async Task A_filter_is_wanted_until_some_seconds_after_its_last_watch_has_closed()
    {
        Watch(Prefix("open/"), Prefix("open/"), Prefix("closed/"));
        _announcer.Remove(Prefix("open/"));
        _announcer.Remove(Prefix("closed/"));
        for (var second = 0; second < 30; second++)
        {
            await Claim.PassAsync(1);
            Assert.True(IsKept(Drop("open/k", bytes: 200)));
            Watch();
        }

        Assert.False(IsKept(Drop("closed/k", bytes: 200)));
    }

    [SimulatedFact(Seeds = "1")]
    public Task Each_receiver_is_told_each_filter_once_in_a_round()
    {
        Watch(Prefix("a/"));
        _announcer.Add(Prefix("b/"));
        Assert.Equal([FilterHashes.Of(Prefix("b/"))], _announcer.TakeNewsFor(_rescued));
        Assert.Empty(_announcer.TakeNewsFor(_rescued));
        Assert.Equal(2, _announcer.TakeNewsFor(new object()).Length);
        return Task.CompletedTask;
    }

    [SimulatedFact(Seeds = "1")]
    public Task A_burst_that_one_watch_wants_stays_within_the_limit_and_displaces_no_value_of_another()
    {
        Watch(Prefix(""), Prefix("config/"));
        var config = Drop("config/k", bytes: 100_000);
        var burst = Enumerable.Range(0, 100).Select(i => Drop($"blob/{i}", bytes: 100_000)).ToList();

        Assert.True(IsKept(config));
        Assert.True(IsKept(burst[^1]));
        Assert.InRange(burst.Count(IsKept), 5, (MaxBytes / 100_000) - 1);
        return Task.CompletedTask;
    }

    private static EventFilter Prefix(string prefix) => new(Bytes(prefix), IsKey: false);

    // Opens watches, and sends a request for events.
    private void Watch(params EventFilter[] filters)
    {
        Array.ForEach(filters, _announcer.Add);
        _rescued.Want(_announcer.TakeNewsFor(_rescued));
    }

    private ShardEvent Drop(string key, int bytes)
    {
        var after = new EventPosition(new LogIndex(++_lastIndex), 1);
        var put = new ShardEvent(ShardEventKind.Put, after, Bytes(key), new byte[bytes], Version.None, default, default);
        _rescued.Offer(in put);
        return put;
    }

    private bool IsKept(ShardEvent put) => _rescued.TryFind(in put, out var value) && value.Length == put.Value.Length;
}
