using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>Extension methods of <see cref="FlotillaClient"/> that change the cluster's settings for Redis clients.</summary>
public static class FlotillaRedisSettings
{
    /// <summary>
    /// Sets <c>notify-keyspace-events</c> for the whole cluster (<c>PUT /config/keyspace-events</c>). <c>classes</c> has the letters that
    /// Redis uses, such as <c>Egx</c>.
    /// </summary>
    public static ValueTask<DocumentResult<ChangeDocument>> SetKeyspaceEventsAsync(
        this FlotillaClient client, string classes, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(client);
        var request = ChangeRequests.RepeatableChange(
            "PUT", $"/config/keyspace-events?classes={Uri.EscapeDataString(classes)}&waitSeconds=5");
        return client.DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);
    }
}
