using Flotilla.Linearizability;
using Flotilla.Simulation.WholeNodes.Clients;
using Flotilla.Simulation.WholeNodes.Runs;

namespace Flotilla.Simulation.WholeNodes.Quotas;

/// <summary>
/// The parts of a cache, which inner quotas protect for a time. From the moment that the cluster has confirmed a protection, the area must
/// keep the records that it has, and those that are written to it. No client deletes any.
/// </summary>
internal sealed class Areas(WholeRun run, QuotaOperator quotas)
{
    public const string Cache = "cache/";

    private const int Count = 5;

    /// <summary>For each protected area: the keys that must stay, with the time by which they existed.</summary>
    private readonly Dictionary<string, Dictionary<string, TimeSpan>> _protected = new(StringComparer.Ordinal);
    private int _keys;

    public IReadOnlyCollection<string> Protected => _protected.Keys;

    /// <summary>Some area. Clients also write to others, which are never protected.</summary>
    public string Any() => $"{Cache}{run.Random.Next(Count)}/";

    /// <summary>Writes new keys by puts and by transactions, and reads earlier ones.</summary>
    public async Task WriteAsync()
    {
        for (; !run.IsOver; await run.PauseAsync(0.05))
        {
            var area = run.Random.Next(3) == 0 ? $"{Cache}other/" : Any();
            var kept = _protected.GetValueOrDefault(area);
            string[] keys = [.. Enumerable.Range(0, 1 + run.Random.Next(3)).Select(_ => $"{area}{++_keys}")];
            var value = new string('x', run.Random.Next(150));
            var puts = string.Join(',', keys.Select(key => $$"""{"op":"put","key":"{{key}}","value":"{{value}}"}"""));
            var reply = await (keys.Length == 1
                ? HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Put, $"/kv/{keys[0]}", $$"""{"value":"{{value}}"}""")
                : HttpCall.SendAsync(run.AnyHttp(), HttpMethod.Post, "/batch", $$"""{"atomic":true,"commands":[{{puts}}]}"""));
            run.Count($"write to the cache {reply.Outcome}");
            WholeRun.Require(!run.IsHealed || reply.Status != 429, $"Quota: a healthy cache refuses a write: {reply}");
            foreach (var key in reply.Outcome == Outcome.Ok ? keys : [])
            {
                kept?[key] = run.World.Now;
            }

            _ = await HttpCall.GetAsync(run.AnyHttp(), $"/kv/{Any()}{_keys - run.Random.Next(20)}");
        }
    }

    public async Task ProtectAsync(string area)
    {
        await quotas.SetAsync(area, QuotaOperator.Plenty, evicts: false);
        var keys = await quotas.ListAsync(area);
        _protected.TryAdd(area, keys.ToDictionary(static key => key, _ => run.World.Now, StringComparer.Ordinal));
    }

    public async Task ExposeAsync(string area)
    {
        await CheckAsync(area);
        _protected.Remove(area);
        await quotas.RemoveAsync(area);
    }

    /// <summary>Forgets the keys that a disaster may have lost.</summary>
    public void ForgetUnless(Func<string, TimeSpan, bool> wasSafe)
    {
        foreach (var keys in _protected.Values)
        {
            keys.Where(key => !wasSafe(key.Key, key.Value)).ToList().ForEach(key => keys.Remove(key.Key));
        }
    }

    /// <summary>Forgets a protection that a disaster has lost.</summary>
    public void Forget(string area) => _protected.Remove(area);

    public async Task CheckAsync(string area)
    {
        List<string> expected = [.. _protected[area].Keys];
        var lost = expected.Except(await quotas.ListAsync(area), StringComparer.Ordinal).ToList();
        WholeRun.Require(lost.Count == 0, $"Quota: {string.Join(", ", lost.Take(5))} were evicted, although a quota protects them");
        expected.ForEach(_ => run.Count("protected record found"));
    }
}
