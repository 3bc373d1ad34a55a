using System.Security.Cryptography;

namespace Flotilla.Backup.Stores;

/// <summary>
/// An upload that is checked before it replaces an object. S3 can neither read an unfinished upload nor rename. So the bytes go into a
/// temporary object, which is checked and copied, and stays until the copy is checked too. One good object exists at all times.
/// </summary>
/// <param name="store">The folder.</param>
/// <param name="name">The object's final name.</param>
/// <param name="temporary">The name of the temporary object; null if the upload goes directly to the final name.</param>
/// <param name="upload">The upload that receives the bytes.</param>
/// <param name="check">Throws <see cref="StoreException"/> if an object is damaged.</param>
internal sealed class S3Replacement(S3Store store, string name, string? temporary, IUpload upload, Func<IStoredFile, Task> check) : IUpload
{
    private const int CopyBytes = 8 << 20;

    /// <summary>
    /// Begins the upload. Writes directly to the final name if no object has it yet, or if the access key has no permission for a temporary
    /// name.
    /// </summary>
    public static async Task<IUpload> BeginAsync(
        S3Store store, string name, long expectedBytes, Func<IStoredFile, Task> check, CancellationToken stop)
    {
        var temporary = $"{name}.{RandomNumberGenerator.GetHexString(8, lowercase: true)}{FileUpload.Partial}";
        try
        {
            // Opening only tests whether an older object exists.
            using var older = await store.OpenAsync(name, stop);

            // The temporary object does not exist yet, so deleting it only tests the permission. Without that permission, each backup would
            // leave a temporary object behind.
            await store.DeleteAsync(temporary, stop);
            return new S3Replacement(store, name, temporary, await store.CreateAsync(temporary, expectedBytes, stop), check);
        }
        catch (FileNotFoundException)
        {
            // There is no older object to lose.
        }
        catch (StoreException refusal) when (refusal.Kind == FailureKind.Permanent)
        {
            var direct = await store.CreateAsync(name, expectedBytes, stop);
            store.Warn($"an older {store.PathOf(name)} is replaced before the new one is checked: {refusal.Message}");
            return new S3Replacement(store, name, null, direct, check);
        }

        return new S3Replacement(store, name, null, await store.CreateAsync(name, expectedBytes, stop), check);
    }

    /// <inheritdoc/>
    public ValueTask WriteAsync(ReadOnlyMemory<byte> bytes, CancellationToken stop) => upload.WriteAsync(bytes, stop);

    /// <inheritdoc/>
    public async Task CompleteAsync(CancellationToken stop)
    {
        try
        {
            await upload.CompleteAsync(stop);
            await CheckAsync(temporary ?? name, stop);
        }
        catch (StoreException damage) when (temporary is not null && damage.Kind == FailureKind.Permanent)
        {
            await DeleteAsync(temporary, stop);
            throw;
        }

        if (temporary is not null)
        {
            await CopyAsync(temporary, stop);
            await DeleteAsync(temporary, stop);
        }
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => upload.DisposeAsync();

    private async Task CheckAsync(string objectName, CancellationToken stop)
    {
        using var file = await store.OpenAsync(objectName, stop);
        await check(file);
    }

    private async Task CopyAsync(string from, CancellationToken stop)
    {
        try
        {
            using var source = await store.OpenAsync(from, stop);
            await using var copy = await store.CreateAsync(name, source.Bytes, stop);
            var buffer = new byte[CopyBytes];
            for (var offset = 0L; offset < source.Bytes; offset += CopyBytes)
            {
                var chunk = buffer.AsMemory(0, (int)Math.Min(CopyBytes, source.Bytes - offset));
                await source.ReadAsync(offset, chunk, stop);
                await copy.WriteAsync(chunk, stop);
            }

            await copy.CompleteAsync(stop);
            await CheckAsync(name, stop);
        }
        catch (StoreException problem)
        {
            throw new StoreException($"{problem.Message}. A good copy of the new backup stays as {store.PathOf(from)}", problem.Kind);
        }
    }

    private async Task DeleteAsync(string objectName, CancellationToken stop)
    {
        try
        {
            await store.DeleteAsync(objectName, stop);
        }
        catch (StoreException problem)
        {
            store.Warn($"a temporary object could not be deleted: {problem.Message}");
        }
    }
}
