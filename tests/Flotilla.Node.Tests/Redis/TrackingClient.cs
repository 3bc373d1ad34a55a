using Flotilla.Testing;

namespace Flotilla.Node.Tests.Redis;

/// <summary>Helpers for connections that get invalidations.</summary>
internal static class TrackingClient
{
    /// <summary>Stands for a message that flushes the whole cache.</summary>
    public const string Flush = "!ALL";

    /// <summary>Connects to a node with RESP3, and turns tracking on.</summary>
    public static async Task<RedisConnection> TrackAsync(this SimulatedCluster cluster, int node, string options = "")
    {
        var client = await cluster.RedisToAsync(node, protocol: 3);
        Assert.Equal("+OK", await client.CallAsync($"CLIENT TRACKING ON {options}".TrimEnd().Split(' ')));
        return client;
    }

    /// <summary>
    /// Sends commands together, which are separated by commas. Returns their replies and the invalidations in the order of their arrival.
    /// An invalidation is shown as its key after an exclamation mark.
    /// </summary>
    public static async Task<string> ExchangeAsync(this RedisConnection client, string commands = "")
    {
        var lines = commands.Split(", ", StringSplitOptions.RemoveEmptyEntries).Append("PING end-of-exchange");
        await client.WriteAsync(string.Concat(lines.Select(static line => RedisConnection.Encode(line.Split(' ')))));
        var seen = new List<string>();
        while (await client.ReadAsync() is { } reply && !reply.Contains("end-of-exchange", StringComparison.Ordinal))
        {
            seen.Add(Shown(reply));
        }

        return string.Join(' ', seen);
    }

    /// <summary>Lets virtual time pass, and returns the distinct invalidations that have arrived, in sorted order.</summary>
    public static async Task<string> InvalidatedAsync(this RedisConnection client, double seconds = 0.2)
    {
        await Claim.PassAsync(seconds);
        var seen = await client.ExchangeAsync();
        return string.Join(' ', seen.Split(' ').Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal));
    }

    private static string Shown(string reply) => reply.TrimEnd(']').Split(' ') switch
    {
        [">[$invalidate", ['*', '[', '$', .. var key]] => $"!{key}",
        ["*[$message", "$__redis__:invalidate", ['*', '[', '$', .. var key]] => $"!{key}",
        [">[$invalidate", _] or ["*[$message", "$__redis__:invalidate", _] => Flush,
        _ => reply,
    };
}
