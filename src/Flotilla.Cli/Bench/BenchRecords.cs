using Flotilla.Client;

namespace Flotilla.Cli.Bench;

/// <summary>Removes the records that a benchmark has written.</summary>
internal static class BenchRecords
{
    private const int PageSize = 1000;

    /// <summary>Deletes the records, also those of earlier runs with the same prefix. Reports a failure.</summary>
    public static async Task RemoveAsync(FlotillaClient client, KeyChooser keys, Action<string> say)
    {
        var isReported = false;
        await foreach (var page in client.ScanAsync(keys.Prefix, PageSize))
        {
            var found = page.Document?.Items.Select(RecordBytes.KeyOf).Where(key => keys.IsOne(key)).ToList() ?? [];
            if (!isReported && found.Count > 0)
            {
                isReported = true;
                say("removing the records of the benchmark …");
            }

            var results = found.Count == 0 ? [] : await client.BatchAsync([.. found.Select(static key => BatchCommand.Delete(key))]);
            var failure = page.Error
                ?? results.FirstOrDefault(static result => result.Outcome is not (CallOutcome.Ok or CallOutcome.NotFound)).Error;
            if (failure is not null)
            {
                say($"could not remove all records of the benchmark: {failure.Message} ({failure.Code})");
                return;
            }
        }
    }
}
