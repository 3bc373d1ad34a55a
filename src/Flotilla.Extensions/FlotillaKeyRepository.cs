using System.Xml.Linq;
using Flotilla.Client;
using Microsoft.AspNetCore.DataProtection.Repositories;

namespace Flotilla.Extensions;

/// <summary>The keys of data protection, one record each. They never expire, and are never overwritten.</summary>
internal sealed class FlotillaKeyRepository(IFlotillaDatabase database, string prefix) : IXmlRepository
{
    /// <inheritdoc/>
    public IReadOnlyCollection<XElement> GetAllElements() => Detached.Wait(
        () => database.ScanAsync(prefix).Select(static key => XElement.Parse(key.PlainValue().ToString())).ToListAsync().AsTask());

    /// <inheritdoc/>
    public void StoreElement(XElement element, string friendlyName)
    {
        // The friendly name is not unique, and may be empty.
        var key = $"{prefix}{Guid.CreateVersion7():N}";
        _ = Detached.Wait(() => database.PutAsync(key, element.ToString(SaveOptions.DisableFormatting)).AsTask());
    }
}
