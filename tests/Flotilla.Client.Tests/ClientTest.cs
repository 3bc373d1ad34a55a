using System.Text;
using Flotilla.Contracts;

namespace Flotilla.Client.Tests;

/// <summary>Gives each test a clock that jumps over pauses, and clients that use it.</summary>
public abstract class ClientTest
{
    protected static readonly byte[] Key = "k"u8.ToArray();
    protected static readonly byte[] Value = "v"u8.ToArray();

    protected static CancellationToken Token => TestContext.Current.CancellationToken;

    protected ManualClock Clock { get; init; } = new(Pauses.Skipped);

    protected static TimeSpan Seconds(double seconds) => TimeSpan.FromMilliseconds(Math.Round(1000 * seconds));

    protected static ReadOnlyMemory<byte> Bytes(string text) => Encoding.UTF8.GetBytes(text);

    protected FlotillaClient Make(NodeProxy server, Func<FlotillaClientOptions, FlotillaClientOptions>? with = null) =>
        Make([server.Address], with);

    protected FlotillaClient Make(IReadOnlyList<HostPort> endpoints, Func<FlotillaClientOptions, FlotillaClientOptions>? with = null)
    {
        var options = new FlotillaClientOptions { Endpoints = endpoints, TimeProvider = Clock };
        return new FlotillaClient(with?.Invoke(options) ?? options);
    }
}
