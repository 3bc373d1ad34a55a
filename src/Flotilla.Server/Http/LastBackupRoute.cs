using System.Globalization;
using Flotilla.Node.Access;
using Flotilla.Wire.Peers;

namespace Flotilla.Server.Http;

/// <summary><c>PUT /backup?bytes=N</c> records a complete backup. Only the client knows that it is safely stored.</summary>
internal static class LastBackupRoute
{
    /// <summary>Shorter than an attempt of the client, which would otherwise give up before it learns the reason.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromMilliseconds(700);

    /// <summary>Answers a request.</summary>
    public static async Task AnswerAsync(HttpExchange exchange, string query, UserChanges keeper)
    {
        var (fields, problem) = await FormFields.ReadAsync(exchange, query);
        if (problem is not null || !long.TryParse(fields["bytes"], NumberStyles.None, CultureInfo.InvariantCulture, out var bytes))
        {
            await exchange.Fail(Problems.BadRequest, problem ?? "\"bytes\" must be the size of the backup, 0 or more.");
            return;
        }

        var series = fields["series"];
        if (series is not null && BackupViewRoute.Parse(series) is null)
        {
            await exchange.Fail(Problems.BadRequest, "\"series\" must be 16 hexadecimal digits.");
            return;
        }

        exchange.Act = $"complete with {bytes} bytes";
        var answer = await keeper.RecordBackupAsync(bytes, Patience, series?.ToLowerInvariant());
        await (answer.Code == ChangeCode.Done ? exchange.SendNothing(204)
            : answer.Code == ChangeCode.UnderWay ? exchange.Fail(Problems.Indeterminate, "Its record was not confirmed in time.")
            : exchange.Fail(Problems.Of(answer.Code), answer.Detail));
    }
}
