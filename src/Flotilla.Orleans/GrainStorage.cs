using Flotilla.Client;
using Orleans.Serialization.Serializers;
using Orleans.Storage;

namespace Flotilla.Orleans;

/// <summary>
/// Stores each grain state in a record, whose version is the ETag. Each write requires the version that was read, or that no record exists.
/// So if two activations of a grain have read the same state, only one of them can write.
/// </summary>
internal sealed class GrainStorage(
    IFlotillaDatabase database, string prefix, IGrainStorageSerializer serializer, IActivatorProvider activators) : IGrainStorage
{
    /// <inheritdoc/>
    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        if (await database.GetAsync(KeyOf(stateName, grainId)) is { } record)
        {
            grainState.State = serializer.Deserialize<T>(record.PlainValue().Memory)!;
            grainState.ETag = record.Version.ToString();
            grainState.RecordExists = true;
        }
        else
        {
            ResetState(grainState);
        }
    }

    /// <inheritdoc/>
    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var key = KeyOf(stateName, grainId);
        var version = await database.TryPutAsync(key, serializer.Serialize(grainState.State).ToMemory(), VersionOf(key, grainState.ETag))
            ?? throw Conflict(key, grainState.ETag);
        grainState.ETag = version.ToString();
        grainState.RecordExists = true;
    }

    /// <inheritdoc/>
    public async Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var key = KeyOf(stateName, grainId);
        var result = await database.CommitAsync(new AtomicBatch().Check(key, VersionOf(key, grainState.ETag)).Delete(key));
        if (!result.Committed)
        {
            throw Conflict(key, grainState.ETag);
        }

        ResetState(grainState);
    }

    private static RecordVersion VersionOf(string key, string? etag)
    {
        if (string.IsNullOrEmpty(etag))
        {
            return RecordVersion.None;
        }

        return RecordVersion.TryParse(etag, out var version) ? version : throw Conflict(key, etag);
    }

    private static InconsistentStateException Conflict(string key, string? etag) =>
        new($"The record {key} has changed since this activation read it.", storedEtag: "unknown", currentEtag: etag ?? "none");

    private void ResetState<T>(IGrainState<T> grainState)
    {
        grainState.State = activators.GetActivator<T>().Create();
        grainState.ETag = null;
        grainState.RecordExists = false;
    }

    private string KeyOf(string stateName, GrainId grain) => $"{prefix}{Keys.Of(grain)}/{Keys.Part(stateName)}";
}
