using Flotilla.Client;

namespace Flotilla.Cli.Bench;

/// <summary>Removes the records that a benchmark has written.</summary>
internal static class BenchRecords
{
    private const int PageSize = 1000;

    /// <summary>Deletes the records, also those of earlier runs with the same prefix. Reports a failure.</summary>
    public static async Task RemoveAsync(FlotillaClient client, KeyChooser keys, Action<string> say)
    {
        var isAnnounced = false;
        await foreach (var page in client.ScanAsync(keys.Prefix, PageSize))
        {
            var benchKeys = page.Document?.Items.Select(RecordBytes.KeyOf).Where(key => keys.IsOne(key)).ToList() ?? [];
            if (!isAnnounced && benchKeys.Count > 0)
            {
                isAnnounced = true;
                say("removing the records of the benchmark …");
            }

            var results = benchKeys.Count == 0
                ? []
                : await client.BatchAsync([.. benchKeys.Select(static key => BatchCommand.Delete(key))]);

            // If no delete has failed, this is the default result, which has no error.
            var failedDelete = results.FirstOrDefault(static result => result.Outcome is not (CallOutcome.Ok or CallOutcome.NotFound));
            var failure = page.Error ?? failedDelete.Error;
            if (failure is not null)
            {
                say($"could not remove all records of the benchmark: {failure.Message} ({failure.Code})");
                return;
            }
        }
    }
}
