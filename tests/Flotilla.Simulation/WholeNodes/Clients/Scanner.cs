using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>Lists records that nobody changes, each page at another node. It must get all of them, once and in order.</summary>
internal sealed class Scanner(WholeRun run)
{
    private static readonly string[] Keys = [.. Enumerable.Range(10, 30).Select(static i => $"fixed-{i}")];

    public static async Task<Scanner> LoadAsync(WholeRun run)
    {
        await Task.WhenAll(Keys.Select(key => run.Cluster[0].Gateway.WriteAsync(key, key)));
        return new Scanner(run);
    }

    public async Task RunAsync()
    {
        var (listed, cursor) = (new List<string>(), default(string));
        for (; !run.IsOver; await run.PauseAsync(0.4))
        {
            var from = cursor is null ? "" : $"&cursor={Uri.EscapeDataString(cursor)}";
            var mustSucceed = run.IsHealed;
            var page = await HttpCall.GetAsync(run.AnyHttp(), $"/kv?prefix=fixed-&limit=12{from}");
            if (page.Outcome != Linearizability.Outcome.Ok)
            {
                WholeRun.Require(!mustSucceed, $"Healing: all seems well, but a listing gets {page}");
                continue;
            }

            listed.AddRange(page.Json["items"]!.AsArray().Select(static item => (string)item!["value"]!));
            if ((cursor = page["cursor"]) is null)
            {
                run.Count("listing");
                WholeRun.Require(listed.SequenceEqual(Keys, StringComparer.Ordinal), $"Listing: {string.Join(' ', listed)}");
                listed.Clear();
            }
        }
    }
}
