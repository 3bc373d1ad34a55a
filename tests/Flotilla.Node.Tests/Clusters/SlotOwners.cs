using System.Net;
using Flotilla.Shards.Image;
using Flotilla.Topology;
using Flotilla.Wire.Backups;

namespace Flotilla.Node.Tests.Clusters;

/// <summary>
/// Checks who owns each slot, by the beginnings of backups, which a replica sends only after a linearizable read. Two shards never
/// claim a slot under one epoch. Once a slot was seen under an epoch, an owner under a lower one has frozen it, or lost it.
/// </summary>
internal sealed class SlotOwners
{
    private readonly List<(uint Epoch, int Shard)>[] _claims = [.. Enumerable.Range(0, Slot.Count).Select(_ => new List<(uint, int)>())];

    /// <summary>How many slots were seen at two shards.</summary>
    public int Moved => _claims.Count(static claims => claims.Exists(claim => claim.Shard != claims[0].Shard));

    /// <summary>Asks a node about a shard. One sample at a time.</summary>
    public async Task SampleAsync(WholeNode node, int shard)
    {
        using var http = SimulatedCluster.HttpTo(node.Http);
        var image = ImageReader.Passing(handler: null);
        try
        {
            using var answer = await http.GetAsync($"/backup?shard={shard}", HttpCompletionOption.ResponseHeadersRead);
            var frames = new BackupFrameReader(await answer.Content.ReadAsStreamAsync());
            while (answer.StatusCode == HttpStatusCode.OK && !image.KnowsOwnership && await frames.ReadAsync(default) is { } frame)
            {
                if (frame.Kind == BackupFrameKind.Block)
                {
                    image.Read(frame.Content);
                }
            }
        }
        catch (Exception e) when (e is HttpRequestException or IOException or BackupDamagedException)
        {
            return; // A node was killed.
        }

        if (image.KnowsOwnership)
        {
            Add(shard, image.OwnedEpochs, image.FrozenSlots);
        }
    }

    /// <summary>Compares a sample with all earlier ones.</summary>
    public void Add(int shard, SlotEpochs owned, SlotSet frozen)
    {
        foreach (var (slot, epoch) in owned.Entries())
        {
            var claims = _claims[slot.Value];
            foreach (var claim in claims)
            {
                if (claim.Epoch == epoch.Value ? claim.Shard != shard : claim.Epoch > epoch.Value && !frozen.Contains(slot))
                {
                    Assert.Fail($"Shard {shard} has slot {slot} under {epoch}, after shard {claim.Shard} had it under {claim.Epoch}.");
                }
            }

            if (!claims.Contains((epoch.Value, shard)))
            {
                claims.Add((epoch.Value, shard));
            }
        }
    }
}
