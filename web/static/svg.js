// SVG elements. Charts use them because the content security policy forbids inline styles.

const NAMESPACE = "http://www.w3.org/2000/svg";

/**
 * svg is el() for SVG. Strings become text, never markup.
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {Array<Node | string | Node[]>} children
 * @returns {SVGElement}
 */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS(NAMESPACE, tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children.flat());
  return element;
}

/** @type {(share: number) => string} A share from 0 to 1 as an SVG length. */
export const percent = (share) => `${(share * 100).toFixed(2)}%`;
