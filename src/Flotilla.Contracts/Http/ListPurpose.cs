namespace Flotilla.Contracts.Http;

/// <summary>
/// A client deletes a prefix by listing it and then deleting the keys, so the nodes would only see single deletes. With this header on the
/// first page of the listing, the client tells a node what it is about to do, and the node writes that to its audit log.
/// </summary>
internal static class ListPurpose
{
    /// <summary>The header's name.</summary>
    public const string Header = "Flotilla-Purpose";

    /// <summary>The header's value if the listed records will be deleted.</summary>
    public const string Delete = "delete";
}
