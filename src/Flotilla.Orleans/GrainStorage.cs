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
            (grainState.ETag, grainState.RecordExists) = (record.Version.ToString(), true);
        }
        else
        {
            Empty(grainState);
        }
    }

    /// <inheritdoc/>
    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var key = KeyOf(stateName, grainId);
        var version = await database.TryPutAsync(key, serializer.Serialize(grainState.State).ToMemory(), VersionOf(key, grainState.ETag))
            ?? throw Conflict(key, grainState.ETag);
        (grainState.ETag, grainState.RecordExists) = (version.ToString(), true);
    }

    /// <inheritdoc/>
    public async Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var key = KeyOf(stateName, grainId);
        if (!(await database.CommitAsync(new AtomicBatch().Check(key, VersionOf(key, grainState.ETag)).Delete(key))).Committed)
        {
            throw Conflict(key, grainState.ETag);
        }

        Empty(grainState);
    }

    private static RecordVersion VersionOf(string key, string? tag) =>
        string.IsNullOrEmpty(tag) ? RecordVersion.None : RecordVersion.TryParse(tag, out var version) ? version : throw Conflict(key, tag);

    private static InconsistentStateException Conflict(string key, string? tag) =>
        new($"The record {key} has changed since this activation read it.", storedEtag: "unknown", currentEtag: tag ?? "none");

    private void Empty<T>(IGrainState<T> grainState) =>
        (grainState.State, grainState.ETag, grainState.RecordExists) = (activators.GetActivator<T>().Create(), null, false);

    private string KeyOf(string stateName, GrainId grain) => $"{prefix}{Keys.Of(grain)}/{Keys.Part(stateName)}";
}
