using System.Net;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Messaging;

namespace Flotilla.Orleans;

/// <summary>The silos that an Orleans client may connect to.</summary>
internal sealed class Gateways(IMembershipTable table, IOptions<GatewayOptions> options) : IGatewayListProvider
{
    /// <inheritdoc/>
    public TimeSpan MaxStaleness => options.Value.GatewayListRefreshPeriod;

    /// <inheritdoc/>
    public bool IsUpdatable => true;

    /// <inheritdoc/>
    public Task InitializeGatewayListProvider() => Task.CompletedTask;

    /// <inheritdoc/>
    public async Task<IList<Uri>> GetGateways() =>
    [
        .. (await table.ReadAllAsync(CancellationToken.None)).Members.Select(static row => row.Item1)
            .Where(static silo => silo.Status == SiloStatus.Active && silo.ProxyPort != 0)
            .Select(static silo => SiloAddress.New(
                new IPEndPoint(silo.SiloAddress.Endpoint.Address, silo.ProxyPort), silo.SiloAddress.Generation).ToGatewayUri()),
    ];
}
