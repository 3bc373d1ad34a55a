using System.Buffers;
using System.Text.Json;
using Flotilla.Contracts.Http;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Server.Http.Admin;

/// <summary><c>/config/quota</c> sets or removes the quota of a prefix.</summary>
internal static class QuotaRoute
{
    private const string Usage = "The body must be {\"prefix\": TEXT, \"maxBytes\": NUMBER}, with \"evict\": true for a cache.";

    /// <summary>Parses the body of a PUT, or the field <c>prefix</c> of a DELETE.</summary>
    public static async Task<AdminCommand?> ParseAsync(AdminForm form)
    {
        if (form["shard"] is not null)
        {
            return form.Refuse("\"shard\" has no meaning here: a quota is for the whole cluster.");
        }

        if (form.Exchange.Verb == Verbs.Delete)
        {
            return form["prefix"] is { } prefix
                ? new(Quota.NameOf(prefix), (changes, timeout) => changes.SetQuotaAsync(prefix, quota: null, timeout))
                : form.Refuse("\"prefix\" is needed: the prefix of the quota to remove.");
        }

        var (quota, problem) = await ShortBody.ReadAsync(form.Exchange, Parse);
        if (quota is null)
        {
            return form.Refuse(problem);
        }

        var audit = $"{Quota.NameOf(quota.Prefix)}: {quota.MaxBytes} bytes{(quota.Evicts ? ", evicts" : "")}";
        return new(audit, (changes, timeout) => changes.SetQuotaAsync(quota.Prefix, quota, timeout));
    }

    private static (Quota? Quota, string? Problem) Parse(ReadOnlySequence<byte> body)
    {
        try
        {
            if (JsonSerializer.Deserialize(body.ToArray(), DocumentsJson.Default.QuotaSetting) is not { Prefix: not null } setting)
            {
                return (null, Usage);
            }

            var quota = new Quota(setting.Prefix, setting.MaxBytes, setting.Evict);
            return (quota.Refusal is null ? quota : null, quota.Refusal);
        }
        catch (JsonException)
        {
            return (null, Usage);
        }
    }
}
