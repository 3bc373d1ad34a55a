using Flotilla.Contracts;
using Flotilla.Contracts.Calls;

namespace Flotilla.Client.Tests;

/// <summary>A call ends before its timeout only if no endpoint accepts connections.</summary>
public sealed class Refused_connections
{
    private static readonly FlotillaClientOptions Options = new()
    {
        Endpoints = [new HostPort("a", 1), new HostPort("b", 1), new HostPort("c", 1)],
        Timeout = TimeSpan.FromMinutes(1),
    };

    private static readonly TimeSpan Late = 2 * Options.RefusedPatience;
    private static readonly Reply Refused = new(Said.NotNow, new CallError("unreachable", "nothing listens", 0)) { NobodyThere = true };

    private readonly RequestRetryPolicy _retryPolicy =
        new(new KvRequest { Method = "PUT", Key = "k"u8.ToArray() }, new WriteKeys(Options), Options, static () => 0);

    [Fact]
    public void A_call_that_was_held_up_still_tries_every_endpoint() =>
        Assert.Equal([true, true, false], Options.Endpoints.Select(endpoint => _retryPolicy.Answered(Refused, endpoint, Late)).ToList());

    [Fact]
    public void A_node_that_names_a_dead_leader_shows_that_the_cluster_runs()
    {
        var hint = new Reply(Said.NotNow, new CallError("not_leader", "b leads", 503)) { Leader = Options.Endpoints[1] };
        for (var round = 0; round < 5; round++)
        {
            Assert.True(_retryPolicy.Answered(hint, Options.Endpoints[0], Late));
            Assert.True(_retryPolicy.Answered(Refused, Options.Endpoints[1], Late));
        }
    }
}
