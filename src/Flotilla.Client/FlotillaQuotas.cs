using System.Globalization;
using System.Text.Json;
using Flotilla.Contracts.Http;

namespace Flotilla.Client;

/// <summary>Extension methods of <see cref="FlotillaClient"/> that manage quotas.</summary>
public static class FlotillaQuotas
{
    /// <summary>Gets all quotas and their current usage (<c>GET /quotas</c>).</summary>
    public static ValueTask<DocumentResult<QuotasDocument>> QuotasAsync(this FlotillaClient client, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(client);
        return client.DocumentAsync(new KvRequest { Method = "GET", Path = "/quotas" }, DocumentsJson.Default.QuotasDocument, cancel);
    }

    /// <summary>
    /// Creates or replaces the quota of a prefix (<c>PUT /config/quota</c>). An evicting quota deletes existing records above its limit
    /// without confirmation. The change is done when all shards have the quota. If that takes longer than <c>wait</c>, the change continues
    /// in the background; call the method again to get its progress.
    /// </summary>
    public static ValueTask<DocumentResult<ChangeDocument>> SetQuotaAsync(
        this FlotillaClient client, QuotaSetting quota, TimeSpan wait, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(client);
        var body = JsonSerializer.SerializeToUtf8Bytes(quota, DocumentsJson.Default.QuotaSetting);
        var request = Change("PUT", "", wait) with { Body = body, ContentType = KvRequest.Json };
        return client.DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);
    }

    /// <summary>
    /// Removes the quota of a prefix, if it has one (<c>DELETE /config/quota</c>). Its keys then count against the quota with the next
    /// longest matching prefix, if any.
    /// </summary>
    public static ValueTask<DocumentResult<ChangeDocument>> RemoveQuotaAsync(
        this FlotillaClient client, string prefix, TimeSpan wait, CancellationToken cancel = default)
    {
        ArgumentNullException.ThrowIfNull(client);
        var request = Change("DELETE", $"prefix={Uri.EscapeDataString(prefix)}&", wait);
        return client.DocumentAsync(request, DocumentsJson.Default.ChangeDocument, cancel);
    }

    private static KvRequest Change(string method, string fields, TimeSpan wait) => ChangeRequests.RepeatableChange(
        method, string.Create(CultureInfo.InvariantCulture, $"/config/quota?{fields}waitSeconds={wait.TotalSeconds:0.###}"));
}
