using Flotilla.Client;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>Finds processes of Flotilla that may apply an old write after the verdict, which no reading back could reveal.</summary>
/// <param name="client">Flotilla.</param>
/// <param name="retries">Decides how long to retry.</param>
internal sealed class HungNodes(FlotillaClient client, CopyRetries retries)
{
    /// <summary>Names a node or router that neither answers nor has stopped, and so may still apply an old write; or null.</summary>
    public async Task<string?> FindAsync()
    {
        var status = await retries.ReadAsync(() => client.StatusAsync(retries.Stop));
        foreach (var node in status.Nodes.Where(static node => !node.Alive))
        {
            if (HostPort.TryParse(node.Http, out var address, out _) && await HangsAsync(address))
            {
                return $"node {node.Id} of Flotilla hangs, and may still apply an old write. Restart or remove it";
            }
        }

        // The status does not list routers.
        foreach (var endpoint in client.Options.Endpoints)
        {
            if (await HangsAsync(endpoint))
            {
                return $"the endpoint {endpoint} of Flotilla hangs, and may still forward an old write. Restart it";
            }
        }

        return null;
    }

    private async Task<bool> HangsAsync(HostPort address)
    {
        using var direct = new FlotillaClient(client.Options with { Endpoints = [address], DirectRouting = false });
        return await direct.StatusAsync(retries.Stop) is { Error.Code: "timeout" };
    }
}
