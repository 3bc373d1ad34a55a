using System.Buffers;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Server.Http;

/// <summary>The body of <c>PUT /config/quota</c>.</summary>
internal static class QuotaRequest
{
    private const string Needed = "The body must be {\"prefix\": TEXT, \"maxBytes\": NUMBER}, with \"evict\": true for a cache.";

    /// <summary>Reads the body. Null, with an error for the client, if it is invalid.</summary>
    public static Task<(Quota? Quota, string? Problem)> ReadAsync(HttpExchange exchange) => ShortBody.ReadAsync(exchange, Parse);

    /// <summary>A quota for the audit log.</summary>
    public static string ActOf(Quota quota) => $"{Quota.NameOf(quota.Prefix)}: {quota.MaxBytes} bytes{(quota.Evicts ? ", evicts" : "")}";

    private static (Quota? Quota, string? Problem) Parse(ReadOnlySequence<byte> body)
    {
        try
        {
            if (JsonSerializer.Deserialize(body.ToArray(), DocumentsJson.Default.QuotaSetting) is not { Prefix: not null } setting)
            {
                return (null, Needed);
            }

            var quota = new Quota(setting.Prefix, setting.MaxBytes, setting.Evict);
            return (quota.Refusal is null ? quota : null, quota.Refusal);
        }
        catch (JsonException)
        {
            return (null, Needed);
        }
    }
}
